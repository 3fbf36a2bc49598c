// Validates native histograms and converts them to their stored form, as model/histograms/packing.py does.

#pragma once

#include <cmath>
#include <string>

#include "protobuf.hpp"

namespace remote_write {

inline bool is_stale(double value) {
    const uint64_t marker = 0x7FF0000000000002;
    return std::memcmp(&value, &marker, sizeof(value)) == 0;
}

// The stored string is a range of ``HistogramReader::texts``. A stale marker has no string.
struct Histogram {
    int64_t time_ms = 0;
    double count = 0, sum = 0;
    size_t text_begin = 0, text_end = 0;
};

class HistogramReader {
public:
    std::string texts;

    // Returns false if the histogram is invalid, needs a correction, or has an unusual encoding.
    bool read(string_view text, size_t most_buckets, Histogram& found) {
        most_buckets_ = most_buckets;
        if (!read_fields(text)) return false;
        found.time_ms = int64_t(words_[TIMESTAMP]);
        found.count = found.sum = number(SUM);
        found.text_begin = found.text_end = texts.size();
        if (is_stale(found.sum)) return !(seen_ & ARRAYS);
        if (words_[RESET_HINT] > 3 || !has_valid_layout()) return false;
        if (!(has(COUNT_FLOAT) ? has_valid_floats() : has_valid_integers())) return false;
        found.count = has(COUNT_FLOAT) ? number(COUNT_FLOAT) : double(words_[COUNT_INT]);
        encode();
        found.text_end = texts.size();
        return true;
    }

private:
    enum Number {
        COUNT_INT = 1, COUNT_FLOAT, SUM, SCHEMA, ZERO_THRESHOLD, ZERO_INT, ZERO_FLOAT, NEGATIVE_SPANS, NEGATIVE_DELTAS,
        NEGATIVE_COUNTS, POSITIVE_SPANS, POSITIVE_DELTAS, POSITIVE_COUNTS, RESET_HINT, TIMESTAMP, CUSTOM_VALUES, FIELDS
    };
    static constexpr Kind KINDS[FIELDS] = {VARINT, VARINT, FIXED64, FIXED64, VARINT, FIXED64, VARINT, FIXED64, BYTES,
                                           BYTES,  BYTES,  BYTES,   BYTES,   BYTES,  VARINT,  VARINT, BYTES};
    static constexpr uint32_t DELTAS = 1 << NEGATIVE_DELTAS | 1 << POSITIVE_DELTAS;
    static constexpr uint32_t COUNTS = 1 << NEGATIVE_COUNTS | 1 << POSITIVE_COUNTS;
    static constexpr uint32_t ARRAYS = DELTAS | COUNTS | 1 << CUSTOM_VALUES;
    static constexpr uint32_t INTEGERS = 1 << COUNT_INT | 1 << ZERO_INT, FLOATS = 1 << COUNT_FLOAT | 1 << ZERO_FLOAT;
    static constexpr int CUSTOM_BOUNDS = -53;

    struct Side {
        size_t spans = 0, buckets = 0;
        int64_t first = 0, end = 0;
    };
    size_t most_buckets_ = 0;
    uint32_t seen_ = 0;
    uint64_t words_[FIELDS];
    string_view arrays_[FIELDS];
    Side sides_[2];
    std::string encoded_spans_[2], message_;

    bool has(uint32_t field) const { return seen_ >> field & 1; }
    double number(Number field) const { return double_at(&words_[field]); }

    bool read_fields(string_view text) {
        seen_ = 0;
        for (int field = 0; field < FIELDS; field++) words_[field] = 0, arrays_[field] = {};
        for (int side = 0; side < 2; side++) sides_[side] = Side(), encoded_spans_[side].clear();
        Message message(text);
        Field field;
        while (message.next(field)) {
            if (field.number >= FIELDS) continue;
            if (field.kind != KINDS[field.number] || has(field.number)) return false;
            if (field.number == NEGATIVE_SPANS || field.number == POSITIVE_SPANS) {
                if (!read_span(field.number, field.bytes)) return false;
                continue;
            }
            seen_ |= 1 << field.number;
            if (field.kind == VARINT) words_[field.number] = field.word;
            else if (field.kind == FIXED64) std::memcpy(&words_[field.number], field.bytes.data(), 8);
            else arrays_[field.number] = field.bytes;
        }
        return !message.is_broken();
    }

    bool read_span(uint32_t number, string_view text) {
        uint32_t parts[3] = {};
        if (!read_integers(text, parts)) return false;
        Side& side = sides_[number == POSITIVE_SPANS];
        const int64_t offset = signed_of(parts[1]);
        if (side.spans++ == 0) side.first = offset;
        else if (offset < 0) return false;
        side.buckets += parts[2];
        side.end += offset + parts[2];
        char encoded[16], *end = encoded + 2;
        for (const int part : {1, 2})
            if (parts[part]) end = put_varint(put_varint(end, part << 3), parts[part]);
        encoded[0] = char(number << 3 | BYTES);
        encoded[1] = char(end - encoded - 2);
        encoded_spans_[number == POSITIVE_SPANS].append(encoded, end - encoded);
        return side.spans <= most_buckets_ && side.buckets <= most_buckets_ && side.end <= INT32_MAX;
    }

    bool has_valid_layout() const {
        const int64_t schema = signed_of(words_[SCHEMA]);
        const string_view bounds = arrays_[CUSTOM_VALUES];
        if (schema != CUSTOM_BOUNDS) {
            const double threshold = number(ZERO_THRESHOLD);
            return -4 <= schema && schema <= 8 && bounds.empty() && threshold >= 0 && std::isfinite(threshold);
        }
        if (sides_[0].spans || words_[ZERO_THRESHOLD] || words_[ZERO_INT] || words_[ZERO_FLOAT]) return false;
        if (bounds.size() % 8 || bounds.size() / 8 > most_buckets_) return false;
        for (size_t at = 0; at < bounds.size(); at += 8) {
            const double bound = double_at(&bounds[at]);
            if (!(bound < INFINITY) || (at && bound <= double_at(&bounds[at - 8]))) return false;
        }
        return sides_[1].first >= 0 && sides_[1].end <= int64_t(bounds.size() / 8 + 1);
    }

    bool has_valid_floats() const {
        if (seen_ & (INTEGERS | DELTAS) || number(COUNT_FLOAT) < 0 || number(ZERO_FLOAT) < 0) return false;
        for (int side = 0; side < 2; side++) {
            const string_view counts = arrays_[side ? POSITIVE_COUNTS : NEGATIVE_COUNTS];
            if (counts.size() != 8 * sides_[side].buckets) return false;
            for (size_t at = 0; at < counts.size(); at += 8)
                if (double_at(&counts[at]) < 0) return false;
        }
        return true;
    }

    bool has_valid_integers() const {
        if (seen_ & (FLOATS | COUNTS)) return false;
        uint64_t total = words_[ZERO_INT], word;
        for (int side = 0; side < 2; side++) {
            Message deltas(arrays_[side ? POSITIVE_DELTAS : NEGATIVE_DELTAS]);
            int64_t count = 0;
            for (size_t bucket = 0; bucket < sides_[side].buckets; bucket++) {
                if (!deltas.read_varint(word) || __builtin_add_overflow(count, signed_of(word), &count)) return false;
                if (count < 0 || __builtin_add_overflow(total, uint64_t(count), &total)) return false;
            }
            if (!deltas.is_finished()) return false;
        }
        return total == words_[COUNT_INT] || (total < words_[COUNT_INT] && std::isnan(number(SUM)));
    }

    // Appends the known fields, except the timestamp, to ``texts``.
    void encode() {
        size_t most_bytes = 16 * FIELDS + encoded_spans_[0].size() + encoded_spans_[1].size();
        for (const string_view array : arrays_) most_bytes += array.size();
        if (message_.size() < most_bytes) message_.resize(most_bytes);
        char* end = message_.data();
        for (uint32_t field = 1; field < FIELDS; field++) {
            if (field == NEGATIVE_SPANS || field == POSITIVE_SPANS) {
                end = put_raw(end, encoded_spans_[field == POSITIVE_SPANS]);
            } else if (!arrays_[field].empty()) {
                end = put_bytes(end, field, arrays_[field]);
            } else if (field != TIMESTAMP && (words_[field] || (seen_ & (INTEGERS | FLOATS)) >> field & 1)) {
                end = put_varint(end, field << 3 | KINDS[field]);
                if (KINDS[field] == VARINT) end = put_varint(end, words_[field]);
                else end = put_raw(end, string_view(reinterpret_cast<const char*>(&words_[field]), 8));
            }
        }
        end[0] = end[1] = 0;
        append_base64(reinterpret_cast<const unsigned char*>(message_.data()), end - message_.data());
    }

    // The data must be followed by two zero bytes.
    void append_base64(const unsigned char* data, size_t size) {
        static constexpr char DIGITS[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
        const size_t start = texts.size();
        texts.resize(start + (size + 2) / 3 * 4);
        char* out = texts.data() + start;
        for (size_t at = 0; at < size; at += 3) {
            const uint32_t group = data[at] << 16 | data[at + 1] << 8 | data[at + 2];
            for (int shift = 18; shift >= 0; shift -= 6) *out++ = DIGITS[group >> shift & 63];
        }
        for (; size % 3; size++) *--out = '=';
    }
};

}  // namespace remote_write
