// The inner loops for native histograms. Each has a Python implementation in this folder, which is the reference.

#pragma once

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <vector>

namespace histograms {

// See layout.py and table.py.
constexpr int32_t FIRST = 1 << 20, CUSTOM = -53;

struct Head {
    double count, sum;
    int64_t start, size;
    int32_t layout, is_gauge;
};

struct Block {
    Head* heads;
    int32_t* keys;
    double* counts;
};

struct Layout {
    int64_t schema = 0;
    double zero_threshold = 0;
    std::vector<double> custom;
};

// A cursor over protobuf data. Reading past the end returns zeros and clears `is_valid`.
struct Wire {
    const uint8_t *at = nullptr, *end = nullptr;
    bool is_valid = true;

    uint64_t fail() { return is_valid = false, at = end, 0; }
    uint64_t varint() {
        uint64_t value = 0;
        for (int shift = 0; at < end && shift < 64; shift += 7) {
            value |= uint64_t(*at & 127) << shift;
            if (*at++ < 128) return value;
        }
        return fail();
    }
    int64_t zigzag() {
        const uint64_t value = varint();
        return int64_t(value >> 1) ^ -int64_t(value & 1);
    }
    double real() {
        double value;
        if (end - at < 8) return double(fail());
        std::memcpy(&value, at, 8), at += 8;
        return value;
    }
    Wire nested() {
        uint64_t size = varint();
        if (size > uint64_t(end - at)) size = fail();
        at += size;
        return {at - size, at};
    }
};

// Decodes stored histograms. It declines invalid and unusual encodings, which Python then examines.
class Decoder {
   public:
    std::vector<Layout> layouts;
    int64_t buckets = 0;

    // `out` needs room for as many buckets as `data` has bytes.
    bool decode(const int32_t* offsets, int64_t count, const uint8_t* data, int64_t size, Block out) {
        out_ = out;
        for (int64_t row = 0; row < count; ++row) {
            const int64_t start = offsets[row], end = offsets[row + 1];
            if (start < 0 || end < start || end > size) return false;
            if (!message(base64(data + start, size_t(end - start)), out.heads[row])) return false;
        }
        return true;
    }

   private:
    struct Side {
        std::vector<Wire> spans;
        Wire values;
        bool has_floats;
    };

    Wire base64(const uint8_t* text, size_t size) {
        constexpr uint32_t INVALID = 0xFFFFFFFF;
        static const auto digits = [] {
            std::array<uint32_t, 256> table{};
            for (uint32_t& entry : table) entry = INVALID;
            const char* alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
            for (uint32_t digit = 0; digit < 64; ++digit) table[uint8_t(alphabet[digit])] = digit;
            return table;
        }();
        if (size % 4 || !size) return {nullptr, nullptr, !size};
        if (bytes_.size() < size) bytes_.resize(size);
        uint8_t* to = bytes_.data();
        uint32_t seen = 0;
        const auto put = [&](uint8_t a, uint8_t b, uint8_t c, uint8_t d) {
            const uint32_t bits = digits[a] << 18 | digits[b] << 12 | digits[c] << 6 | digits[d];
            seen |= bits, *to++ = uint8_t(bits >> 16), *to++ = uint8_t(bits >> 8), *to++ = uint8_t(bits);
        };
        for (; size > 4; size -= 4, text += 4) put(text[0], text[1], text[2], text[3]);
        const int padding = text[3] != '=' ? 0 : text[2] != '=' ? 1 : 2;
        put(text[0], text[1], padding > 1 ? 'A' : text[2], padding ? 'A' : text[3]);
        return {bytes_.data(), to - padding, !(seen >> 24)};
    }

    bool message(Wire in, Head& head) {
        head = {0, 0, buckets, 0, 0, 0};
        layout_.schema = 0, layout_.zero_threshold = 0, layout_.custom.clear();
        for (Side& side : sides_) side.spans.clear(), side.values = {}, side.has_floats = false;
        double zeros = 0;
        while (in.at < in.end) {
            const uint64_t tag = in.varint(), field = tag >> 3;
            Side& side = sides_[field > 10];
            switch (tag) {
                case 1 << 3: head.count = double(in.varint()); break;
                case 2 << 3 | 1: head.count = in.real(); break;
                case 3 << 3 | 1: head.sum = in.real(); break;
                case 4 << 3: layout_.schema = in.zigzag(); break;
                case 5 << 3 | 1: layout_.zero_threshold = in.real(); break;
                case 6 << 3: zeros = double(in.varint()); break;
                case 7 << 3 | 1: zeros = in.real(); break;
                case 8 << 3 | 2: case 11 << 3 | 2: side.spans.push_back(in.nested()); break;
                case 9 << 3 | 2: case 10 << 3 | 2: case 12 << 3 | 2: case 13 << 3 | 2:
                    if (side.values.at) return false;
                    side.values = in.nested(), side.has_floats = field == 10 || field == 13;
                    break;
                case 14 << 3: head.is_gauge = in.varint() == 3; break;
                case 15 << 3: case 17 << 3: in.varint(); break;
                case 16 << 3 | 2:
                    for (Wire bounds = in.nested(); bounds.at < bounds.end; in.is_valid &= bounds.is_valid)
                        layout_.custom.push_back(bounds.real());
                    break;
                default: return false;
            }
        }
        if (!in.is_valid || !add_side(sides_[0], -1)) return false;
        std::reverse(out_.keys + head.start, out_.keys + buckets);
        std::reverse(out_.counts + head.start, out_.counts + buckets);
        if (zeros != 0) out_.keys[buckets] = 0, out_.counts[buckets++] = zeros;
        if (!add_side(sides_[1], 1) || !add_layout()) return false;
        head.size = buckets - head.start, head.layout = int32_t(current_);
        return true;
    }

    bool add_side(const Side& side, int32_t sign) {
        Wire values = side.values;
        int64_t key = FIRST, least = 1, at = buckets;
        uint64_t count = 0;
        for (Wire span : side.spans) {
            int64_t offset = 0;
            uint64_t length = 0;
            while (span.at < span.end) {
                const uint64_t tag = span.varint();
                if (tag == 1 << 3) offset = span.zigzag();
                else if (tag == 2 << 3) length = span.varint();
                else return false;
            }
            if (!span.is_valid || offset < least - key || offset > 2 * FIRST - key) return false;
            key += offset;
            if (length > uint64_t(2 * FIRST - key)) return false;
            for (least = key + int64_t(length); key < least; ++key, ++at) {
                if (values.at == values.end) return false;
                out_.keys[at] = sign * int32_t(key);
                out_.counts[at] = side.has_floats ? values.real() : double(int64_t(count += uint64_t(values.zigzag())));
            }
        }
        buckets = at;
        return values.is_valid && values.at == values.end;
    }

    // Sets `current_`. A layout may be listed more than once.
    bool add_layout() {
        constexpr size_t MAX_SEARCHED = 16;
        for (current_ = layouts.size() - std::min(layouts.size(), MAX_SEARCHED); current_ < layouts.size(); ++current_) {
            const Layout& one = layouts[current_];
            if (one.schema == layout_.schema && one.zero_threshold == layout_.zero_threshold &&
                one.custom == layout_.custom)
                return true;
        }
        layouts.push_back(layout_);
        const auto& [schema, threshold, custom] = layout_;
        if (schema != CUSTOM)
            return schema >= -4 && schema <= 8 && threshold >= 0 && std::isfinite(threshold) && custom.empty();
        const auto is_unordered = [](double lower, double upper) { return !(lower < upper); };
        return threshold == 0 && std::adjacent_find(custom.begin(), custom.end(), is_unordered) == custom.end();
    }

    Block out_{};
    Layout layout_;
    Side sides_[2];
    std::vector<uint8_t> bytes_;
    size_t current_ = 0;
};

// A sum with compensation for rounding errors.
struct Total {
    double sum = 0, error = 0;

    void add(double value) {
        const double next = sum + value, added = next - sum;
        error += (sum - (next - added)) + (value - added), sum = next;
    }
    double value() const { return std::isfinite(error) ? sum + error : sum; }
};

// Writes the weighted sum of each group of rows to `out`, which needs room for the buckets of all these rows.
inline int64_t add(Block in, const int64_t* rows, const double* weights, const int64_t* offsets, int64_t groups,
                   Block out) {
    std::vector<int32_t> keys, merged;
    std::vector<Total> totals;
    int64_t buckets = 0;
    for (int64_t group = 0; group < groups; ++group) {
        keys.clear();
        for (int64_t member = offsets[group]; member < offsets[group + 1]; ++member) {
            const Head& head = in.heads[rows[member]];
            const int32_t *own = in.keys + head.start, *end = own + head.size;
            if (std::equal(keys.begin(), keys.end(), own, end)) continue;
            merged.resize(keys.size() + size_t(head.size));
            merged.erase(std::set_union(keys.begin(), keys.end(), own, end, merged.begin()), merged.end());
            keys.swap(merged);
        }
        totals.assign(keys.size(), Total());
        Total count, sum;
        Head result{0, 0, buckets, 0, 0, 0};
        for (int64_t member = offsets[group]; member < offsets[group + 1]; ++member) {
            const Head& head = in.heads[rows[member]];
            const double weight = weights[member];
            count.add(head.count * weight), sum.add(head.sum * weight);
            result.layout = head.layout, result.is_gauge |= head.is_gauge || weight < 0;
            size_t place = 0;
            for (int64_t at = head.start; at < head.start + head.size; ++at) {
                while (place < keys.size() && keys[place] != in.keys[at]) ++place;
                if (place < keys.size()) totals[place++].add(in.counts[at] * weight);
            }
        }
        for (size_t place = 0; place < keys.size(); ++place) {
            out.keys[buckets] = keys[place], out.counts[buckets] = totals[place].value();
            buckets += out.counts[buckets] != 0;
        }
        result.count = count.value(), result.sum = sum.value(), result.size = buckets - result.start;
        out.heads[group] = result;
    }
    return buckets;
}

// Returns true if the count of any key is lower in the row `current` than in the row `previous`.
inline bool decreases(Block in, int64_t previous, int64_t current) {
    int64_t old = in.heads[previous].start, now = in.heads[current].start;
    const int64_t old_end = old + in.heads[previous].size, now_end = now + in.heads[current].size;
    for (; old < old_end && now < now_end && in.keys[old] == in.keys[now]; ++old, ++now)
        if (in.counts[now] < in.counts[old]) return true;
    while (old < old_end || now < now_end) {
        const int32_t old_key = old < old_end ? in.keys[old] : INT32_MAX, key = now < now_end ? in.keys[now] : INT32_MAX;
        if ((key <= old_key ? in.counts[now++] : 0) < (old_key <= key ? in.counts[old++] : 0)) return true;
    }
    return false;
}

}  // namespace histograms
