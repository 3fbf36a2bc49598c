// Parses Prometheus remote write requests, and looks up series by the raw bytes of their labels.

#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "../../model/line_protocol/text.hpp"

namespace remote_write {

using std::string_view;

enum Kind { VARINT = 0, FIXED64 = 1, BYTES = 2, FIXED32 = 5 };

struct Field {
    uint32_t number;
    uint32_t kind;
    uint64_t word;
    string_view bytes;
    const char* begin;
};

// Iterates over the fields of a protobuf message.
class Message {
public:
    explicit Message(string_view text) : at_(text.data()), end_(text.data() + text.size()) {}

    // Reads the next field. Returns false at the end, or if the message is invalid or uses the obsolete group type.
    [[gnu::always_inline]] bool next(Field& field) {
        field.begin = at_;
        if (at_ == end_) return false;
        uint64_t head;
        if (!read_varint(head) || head >> 32 || head < 8) return fail();
        field.number = uint32_t(head >> 3);
        field.kind = uint32_t(head & 7);
        if (field.kind == VARINT) return read_varint(field.word) || fail();
        if (field.kind == BYTES) {
            if (!read_varint(field.word)) return fail();
        } else if (field.kind == FIXED64 || field.kind == FIXED32) {
            field.word = field.kind == FIXED64 ? 8 : 4;
        } else {
            return fail();
        }
        if (field.word > size_t(end_ - at_)) return fail();
        field.bytes = string_view(at_, field.word);
        at_ += field.word;
        return true;
    }

    bool is_broken() const { return is_broken_; }
    const char* at() const { return at_; }

private:
    const char *at_, *end_;
    bool is_broken_ = false;

    bool fail() {
        is_broken_ = true;
        return false;
    }

    [[gnu::always_inline]] bool read_varint(uint64_t& word) {
        if (at_ < end_ && !(*at_ & 0x80)) {
            word = uint64_t(*at_++);
            return true;
        }
        word = 0;
        for (int shift = 0; shift < 70 && at_ < end_; shift += 7) {
            const uint64_t byte = static_cast<unsigned char>(*at_++);
            word |= (byte & 0x7F) << shift;
            if (byte < 0x80) return true;
        }
        return false;
    }
};

struct Sample {
    int64_t time_ms = 0;
    double value = 0;
};

// A series in a request. ``samples`` is its number of entries in ``Request::samples``, which is ordered by series.
// ``is_plain`` is true if the series contains only labels and samples with valid timestamps. ``known`` is the
// index of its labels in a ``LabelTable``, or -1. ``hash`` is valid only in the latter case.
struct Series {
    string_view labels = "";
    uint64_t hash = 0;
    size_t samples = 0;
    int32_t known = -1;
    bool is_plain = true;
};

// Hashes a label set with secret seeds. The four independent lanes make this faster than ``Hash`` for long strings.
inline uint64_t hash_labels(string_view text) {
    using line_protocol::Hash;
    static const uint64_t seeds[4] = {Hash()("0"), Hash()("1"), Hash()("2"), Hash()("3")};
    uint64_t lanes[4] = {seeds[0], seeds[1], seeds[2], seeds[3]}, words[4];
    if (text.size() < sizeof(words)) return Hash()(text);
    const char* last = text.data() + text.size() - sizeof(words);
    for (const char* at = text.data();; at = std::min(at + sizeof(words), last)) {  // the last step may overlap
        std::memcpy(words, at, sizeof(words));
        for (int lane = 0; lane < 4; lane++) lanes[lane] = Hash::mix(lanes[lane] ^ words[lane]);
        if (at == last) break;
    }
    uint64_t hash = text.size();
    for (const uint64_t lane : lanes) hash = Hash::mix(hash ^ lane);
    return hash;
}

// A hash table that maps the raw bytes of a label set to a series index.
class LabelTable {
public:
    // Returns the index of a label set, or -1 if it is not in the table.
    int32_t find(string_view labels, uint64_t hash) const {
        const size_t mask = slots_.size() - 1;
        for (size_t at = hash & mask; slots_[at].number >= 0; at = (at + 1) & mask)
            if (slots_[at].hash == hash && string_view(slots_[at].labels, slots_[at].size) == labels)
                return slots_[at].number;
        return -1;
    }

    // Returns the label set with the given index if ``text`` starts with it, and otherwise an empty string.
    string_view prefix_of(string_view text, int32_t number) const {
        if (size_t(number) >= labels_.size()) return {};
        const string_view labels = labels_[number];
        return text.substr(0, labels.size()) == labels ? labels : string_view();
    }

    // Completes ``known`` in a few dozen series. Successive requests have different series, so nearly every lookup
    // misses the CPU caches. The first two passes let the CPU wait for the memory of all lookups at the same time.
    void find_all(Series* series, size_t count) const {
        const size_t mask = slots_.size() - 1;
        for (size_t at = 0; at < count; at++) __builtin_prefetch(&slots_[series[at].hash & mask]);
        for (size_t at = 0; at < count; at++) {
            if (series[at].known >= 0) continue;
            const Slot& slot = slots_[series[at].hash & mask];
            for (size_t offset = 0; offset < std::min(slot.size, PREFETCHED_BYTES); offset += CACHE_LINE_BYTES)
                __builtin_prefetch(slot.labels + offset);
        }
        for (size_t at = 0; at < count; at++)
            if (series[at].is_plain && series[at].known < 0)
                series[at].known = find(series[at].labels, series[at].hash);
    }

    // Adds a label set that is not in the table yet, and returns its new index.
    int32_t add(string_view labels, uint64_t hash) {
        const int32_t number = int32_t(labels_.size());
        if (labels_.size() * 2 >= slots_.size()) grow();
        labels_.emplace_back(copy(labels), labels.size());
        place(Slot{hash, labels_.back().data(), uint32_t(labels.size()), number});
        return number;
    }

private:
    static constexpr uint32_t CACHE_LINE_BYTES = 64, PREFETCHED_BYTES = 512;
    static constexpr size_t CHUNK_BYTES = 32 << 10;

    struct Slot {
        uint64_t hash = 0;
        const char* labels = nullptr;
        uint32_t size = 0;
        int32_t number = -1;
    };
    std::vector<Slot> slots_ = std::vector<Slot>(64);
    // The label sets in the order of their first request, which later requests usually repeat.
    std::deque<std::vector<char>> chunks_;
    std::vector<string_view> labels_;

    // Returns a copy of a label set. The copy never moves, because a chunk does not grow beyond its capacity.
    const char* copy(string_view labels) {
        if (chunks_.empty() || chunks_.back().capacity() - chunks_.back().size() < labels.size())
            chunks_.emplace_back().reserve(std::max(CHUNK_BYTES, labels.size()));
        std::vector<char>& chunk = chunks_.back();
        const size_t start = chunk.size();
        chunk.insert(chunk.end(), labels.begin(), labels.end());
        return chunk.data() + start;
    }

    void place(const Slot& slot) {
        const size_t mask = slots_.size() - 1;
        size_t at = slot.hash & mask;
        while (slots_[at].number >= 0) at = (at + 1) & mask;
        slots_[at] = slot;
    }

    void grow() {
        std::vector<Slot> before(slots_.size() * 2);
        before.swap(slots_);
        for (const Slot& slot : before)
            if (slot.number >= 0) place(slot);
    }
};

class Request {
public:
    std::vector<Series> series;
    std::vector<Sample> samples;

    // Parses a body. Returns false if it is invalid or requires the Python parser.
    //
    // Senders repeat the order of their series. If ``table`` is not null, each series is therefore first compared with
    // the table's entry after that of the previous series. A match needs neither parsing of its labels nor a hash.
    bool read(string_view body, int64_t most_ms, const LabelTable* table) {
        int32_t previous = -1;
        size_t misses = 0;
        const size_t expected = std::min(body.size() / 100, size_t(4096));
        series.reserve(expected);
        samples.reserve(expected);
        Message message(body);
        Field field;
        while (message.next(field)) {
            if (field.number != 1) continue;
            if (field.kind != BYTES) return false;
            const size_t before = samples.size();
            Series found;
            const size_t matched = previous < 0 ? 0 : table->prefix_of(field.bytes, previous + 1).size();
            found.labels = field.bytes.substr(0, matched ? matched : short_labels_size(field.bytes));
            found.is_plain = read_series(field.bytes, most_ms, found.labels);
            if (!found.is_plain) samples.resize(before);
            found.samples = samples.size() - before;
            if (matched && found.is_plain && found.labels.size() == matched) {
                found.known = previous + 1;
                misses = 0;
            } else {
                found.hash = hash_labels(found.labels);
                // A single lookup is slower than ``find_all``, so it becomes rarer while the order does not match.
                const bool is_due = (misses & (misses - 1)) == 0;
                if (table && found.is_plain && is_due) found.known = table->find(found.labels, found.hash);
                misses++;
            }
            previous = found.known;
            series.push_back(found);
        }
        return !message.is_broken();
    }

private:
    // Returns the size of the labels at the start of a series that are shorter than 128 bytes, as nearly all are.
    static size_t short_labels_size(string_view text) {
        size_t size = 0;
        while (size + 2 <= text.size() && text[size] == (1 << 3 | BYTES)) {
            const size_t length = static_cast<unsigned char>(text[size + 1]);
            if (length >= 0x80 || size + 2 + length > text.size()) break;
            size += 2 + length;
        }
        return size;
    }

    // Reads the part of a series that follows ``labels``, which is extended if there are more labels.
    bool read_series(string_view text, int64_t most_ms, string_view& labels) {
        Message message(text.substr(labels.size()));
        Field field;
        while (message.next(field)) {
            if (field.number == 1) {
                if (field.kind != BYTES) return false;
                // The labels' raw bytes are the cache key, so they must be contiguous.
                if (!labels.empty() && field.begin != labels.data() + labels.size()) return false;
                const char* begin = labels.empty() ? field.begin : labels.data();
                labels = string_view(begin, message.at() - begin);
            } else if (field.number == 2) {
                if (field.kind != BYTES || !read_sample(field.bytes, most_ms)) return false;
            } else if (field.number == 4) {
                return false;  // a histogram
            }
        }
        return !message.is_broken();
    }

    [[gnu::always_inline]] bool read_sample(string_view text, int64_t most_ms) {
        Message message(text);
        Field field;
        Sample sample;
        while (message.next(field)) {
            if (field.number == 1) {
                if (field.kind != FIXED64) return false;
                std::memcpy(&sample.value, field.bytes.data(), sizeof(sample.value));
            } else if (field.number == 2) {
                if (field.kind != VARINT) return false;
                sample.time_ms = int64_t(field.word);
            }
        }
        samples.push_back(sample);
        return !message.is_broken() && -most_ms <= sample.time_ms && sample.time_ms <= most_ms;
    }
};

// Returns true if a metric name or label name, which must not be empty, has to be escaped for its first character.
inline bool has_unsafe_start(string_view name) { return name[0] == '#' || name[0] == '{' || name[0] < ' '; }

// Builds the series key for a label set and extracts its metric name. Returns false if that requires more than escaping
// spaces, commas and equals signs; known_series.py handles such labels.
inline bool make_key(string_view labels, size_t most_bytes, string_view& metric, std::string& key) {
    static const string_view escaped = ", =";
    if (labels.size() > most_bytes) return false;
    std::string tags;
    string_view last;
    Message message(labels);
    Field field;
    while (message.next(field)) {
        Message label(field.bytes);
        Field part;
        string_view name, value;
        while (label.next(part)) {
            if (part.number > 2) continue;
            if (part.kind != BYTES) return false;
            (part.number == 1 ? name : value) = part.bytes;
        }
        if (label.is_broken() || value.empty() || name <= last || name == "time" || has_unsafe_start(name)) return false;
        last = name;
        if (name == "__name__") {
            if (value.find_first_of(escaped) != value.npos || has_unsafe_start(value)) return false;
            metric = value;
        }
        tags.push_back(',');
        for (const string_view text : {name, value}) {
            for (const char byte : text) {
                if (byte & 0x80 || byte == '\\' || byte == '\n' || byte == '\r') return false;
                if (escaped.find(byte) != escaped.npos) tags.push_back('\\');
                tags.push_back(byte);
            }
            if (text.data() == name.data()) tags.push_back('=');
        }
    }
    if (metric.empty()) return false;
    key.assign(metric);
    key += tags;
    return true;
}

}  // namespace remote_write
