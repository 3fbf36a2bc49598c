// Parses Prometheus remote write requests, and looks up series by the raw bytes of their labels.

#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <deque>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "../../model/line_protocol/text.hpp"
#include "histogram_reader.hpp"
#include "protobuf.hpp"

namespace remote_write {

struct Sample {
    int64_t time_ms = 0;
    double value = 0;
};

// A series in a request. ``samples`` and ``histograms`` are its numbers of entries in the vectors of ``Request``, which
// are ordered by series. ``is_plain`` is false if the Python parser must read it. ``known`` is the index of its labels
// in a ``LabelTable``, or -1. ``labels`` (as encoded in version 1.0) and ``hash`` are valid only in the latter case.
struct Series {
    string_view labels = "";
    uint64_t hash = 0;
    uint32_t samples = 0, histograms = 0;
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

struct Limits {
    int64_t time_ms;
    // The buckets on each side of a histogram. If it is 0, all histograms are left to the Python parser.
    size_t buckets;
    // The size of the symbols that all series of a request refer to.
    size_t expanded_bytes;
    // The size of a stored histogram.
    size_t string_bytes;
};

// The numbers of entries in a body. ``parts`` counts the samples and histograms, and the labels of version 1.0.
struct Entries {
    size_t series = 0, symbols = 0, parts = 0;
};

// Counts without allocating. An empty entry takes two bytes in a body, but dozens when it has been parsed.
inline Entries count_entries(string_view body, int version) {
    Entries found;
    Message message(body);
    Field field, part;
    while (message.next(field)) {
        if (field.kind != BYTES) continue;
        if (field.number == (version == 1 ? 3u : 4u)) found.symbols++;
        if (field.number != (version == 1 ? 1u : 5u)) continue;
        found.series++;
        for (Message series(field.bytes); series.next(part);)
            found.parts += version == 1 || part.number == 2 || part.number == 3;
    }
    return found;
}

class Request {
public:
    std::vector<Series> series;
    std::vector<Sample> samples;
    std::vector<Histogram> histograms;
    HistogramReader packed;
    // The arguments of ``description_of``: one byte for ``is_of_floats``, followed by the message.
    std::vector<string_view> descriptions;

    // Parses a body. Returns false if it is invalid or requires the Python parser.
    //
    // Senders repeat the order of their series. If ``table`` is not null, each series is therefore first compared with
    // the table's entry after that of the previous series. A match needs neither parsing of its labels nor a hash.
    bool read(string_view body, int version, Limits limits, const LabelTable* table) {
        if (body.size() > MOST_BODY_BYTES) return false;
        limits_ = limits;
        table_ = table;
        body_end_ = body.data() + body.size();
        const size_t expected = std::min(body.size() / (version == 1 ? 100 : 30), size_t(4096));
        series.reserve(expected);
        samples.reserve(expected);
        return version == 1 ? read_1(body) : read_2(body);
    }

private:
    // The offsets of strings and the indexes of values must fit into 32 bits.
    static constexpr size_t MOST_BODY_BYTES = 512 << 20;
    static constexpr size_t CHUNK_BYTES = 64 << 10, MOST_SERIES_BYTES = 16 << 10, FRAMING_BYTES = 32;
    static constexpr size_t SHORT_BYTES = 48;

    struct Symbol {
        string_view text;
        // The metadata of the latest series that has this symbol as its name.
        string_view metadata;
        bool is_of_floats;
    };
    Limits limits_;
    const LabelTable* table_;
    const char* body_end_;
    int32_t previous_ = -1;
    size_t misses_ = 0, kept_samples_ = 0, kept_histograms_ = 0, expanded_bytes_ = 0;
    std::vector<Symbol> symbols_;
    std::vector<std::unique_ptr<char[]>> chunks_;
    char *free_ = nullptr, *free_end_ = nullptr;

    // Returns a buffer that never moves. The next call reuses it, unless the caller advances ``free_``.
    char* room(size_t size) {
        if (size_t(free_end_ - free_) < size) {
            size = std::max(size, CHUNK_BYTES);
            chunks_.push_back(std::unique_ptr<char[]>(new char[size]));
            free_ = chunks_.back().get();
            free_end_ = free_ + size;
        }
        return free_;
    }

    // Returns the size of the expected label set if ``text`` starts with it, and otherwise 0.
    size_t expected_size(string_view text) const {
        return previous_ < 0 ? 0 : table_->prefix_of(text, previous_ + 1).size();
    }

    [[gnu::always_inline]] void add(Series& found, size_t matched) {
        if (!found.is_plain) {
            samples.resize(kept_samples_);
            histograms.resize(kept_histograms_);
        }
        found.samples = uint32_t(samples.size() - kept_samples_);
        found.histograms = uint32_t(histograms.size() - kept_histograms_);
        kept_samples_ = samples.size();
        kept_histograms_ = histograms.size();
        if (matched && found.is_plain && found.labels.size() == matched) {
            found.known = previous_ + 1;
            misses_ = 0;
        } else {
            found.hash = hash_labels(found.labels);
            // A single lookup is slower than ``find_all``, so it becomes rarer while the order does not match.
            const bool is_due = (misses_ & (misses_ - 1)) == 0;
            if (table_ && found.is_plain && is_due) found.known = table_->find(found.labels, found.hash);
            misses_++;
        }
        previous_ = found.known;
        series.push_back(found);
    }

    bool read_1(string_view body) {
        Message message(body);
        Field field;
        while (message.next(field)) {
            if (field.kind != BYTES) continue;
            if (field.number == 1) {
                Series found;
                const size_t matched = expected_size(field.bytes);
                found.labels = field.bytes.substr(0, matched ? matched : short_labels_size(field.bytes));
                found.is_plain = read_series(field.bytes, found.labels);
                add(found, matched);
            } else if (field.number == 3) {
                char* begin = room(1 + field.bytes.size());
                *begin = false;
                free_ = put_raw(begin + 1, field.bytes);
                descriptions.emplace_back(begin, free_ - begin);
            }
        }
        return !message.is_broken();
    }

    bool read_2(string_view body) {
        Message first(body), second(body);
        Field field;
        symbols_.reserve(series.capacity());
        while (first.next(field))
            if (field.number == 4 && field.kind == BYTES) symbols_.push_back(Symbol{field.bytes, {}, false});
        if (first.is_broken()) return false;
        while (second.next(field)) {
            if (field.number != 5 || field.kind != BYTES) continue;
            Series found;
            string_view references, metadata;
            Symbol* name = nullptr;
            found.is_plain = read_series_2(field.bytes, references, metadata) && expand(references, found.labels, name);
            add(found, expected_size(found.labels));
            if (found.known < 0) free_ += found.labels.size();
            if (found.is_plain && name && !metadata.empty()) describe(*name, metadata, !found.histograms);
            if (expanded_bytes_ > limits_.expanded_bytes) return false;
        }
        return true;
    }

    bool read_series_2(string_view text, string_view& references, string_view& metadata) {
        Message message(text);
        Field field;
        while (message.next(field)) {
            if (field.number > 5) continue;
            if (field.kind != BYTES) return false;
            if (field.number == 1) {
                if (!references.empty()) return false;
                references = field.bytes;
            } else if (field.number == 2) {
                if (!read_sample(field.bytes)) return false;
            } else if (field.number == 3) {
                if (!read_histogram(field.bytes)) return false;
            } else if (field.number == 5) {
                metadata = field.bytes;
            }
        }
        return !message.is_broken();
    }

    // Encodes the labels of a version 2.0 series as in version 1.0, so that both versions share the label cache.
    bool expand(string_view references, string_view& labels, Symbol*& metric) {
        char *const begin = room(MOST_SERIES_BYTES + FRAMING_BYTES + SHORT_BYTES), *end = begin;
        const size_t count = symbols_.size();
        Symbol* const symbols = symbols_.data();
        Message numbers(references);
        uint64_t first, second;
        while (!numbers.is_finished()) {
            if (!numbers.read_varint(first) || !numbers.read_varint(second)) return false;
            if (first >= count || second >= count) return false;
            const string_view name = symbols[first].text, value = symbols[second].text;
            const size_t size = name.size() + value.size();
            if (size_t(end - begin) + size > MOST_SERIES_BYTES) return false;
            if (!metric && name == "__name__") metric = &symbols[second];
            *end++ = 1 << 3 | BYTES;
            if (is_short(name) && is_short(value)) {
                *end++ = char(4 + size);
                end = put_short(put_short(end, 1, name), 2, value);
            } else {
                end = put_varint(end, 2 + varint_size(name.size()) + varint_size(value.size()) + size);
                end = put_bytes(put_bytes(end, 1, name), 2, value);
            }
        }
        labels = string_view(begin, end - begin);
        expanded_bytes_ += labels.size();
        return true;
    }

    bool is_short(string_view symbol) const {
        return symbol.size() <= SHORT_BYTES && size_t(body_end_ - symbol.data()) >= SHORT_BYTES;
    }

    // Like ``put_bytes``, but copies a fixed size, which needs neither a call nor a branch.
    static char* put_short(char* out, int number, string_view symbol) {
        out[0] = char(number << 3 | BYTES);
        out[1] = char(symbol.size());
        std::memcpy(out + 2, symbol.data(), SHORT_BYTES);
        return out + 2 + symbol.size();
    }

    void describe(Symbol& name, string_view metadata, bool is_of_floats) {
        if (name.metadata == metadata && name.is_of_floats == is_of_floats) return;
        name.metadata = metadata;
        name.is_of_floats = is_of_floats;
        uint32_t fields[5] = {};
        if (!read_integers(metadata, fields) || std::max(fields[3], fields[4]) >= symbols_.size()) return;
        const string_view help = fields[3] ? symbols_[fields[3]].text : "";
        const string_view unit = fields[4] ? symbols_[fields[4]].text : "";
        char* begin = room(name.text.size() + help.size() + unit.size() + FRAMING_BYTES);
        *begin = is_of_floats;
        free_ = put_varint(put_varint(begin + 1, 1 << 3), fields[1]);
        free_ = put_bytes(put_bytes(put_bytes(free_, 2, name.text), 4, help), 5, unit);
        descriptions.emplace_back(begin, free_ - begin);
        expanded_bytes_ += free_ - begin;
    }

    bool is_valid_time(int64_t time_ms) const { return -limits_.time_ms <= time_ms && time_ms <= limits_.time_ms; }

    [[gnu::noinline]] bool read_histogram(string_view text) {
        Histogram& found = histograms.emplace_back();
        return limits_.buckets && packed.read(text, limits_.buckets, found) && is_valid_time(found.time_ms) &&
               found.text_end - found.text_begin <= limits_.string_bytes;
    }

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
    bool read_series(string_view text, string_view& labels) {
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
                if (field.kind != BYTES || !read_sample(field.bytes)) return false;
            } else if (field.number == 4) {
                if (field.kind != BYTES || !read_histogram(field.bytes)) return false;
            }
        }
        return !message.is_broken();
    }

    [[gnu::always_inline]] bool read_sample(string_view text) {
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
        return !message.is_broken() && is_valid_time(sample.time_ms);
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
