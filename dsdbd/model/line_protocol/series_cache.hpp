// A cache of the series in earlier request bodies, so that each key is validated, sorted and copied only once.
//
// An entry is a pure function of its key and says nothing about stored data, so deletes cannot make it stale.

#pragma once

#include <deque>
#include <memory>
#include <unordered_map>
#include <vector>

#include "series_key.hpp"

namespace line_protocol {

struct Measurement;
struct Series;

// `current` is only valid while `epoch` equals the cache's epoch, that is, during the read that set it.
struct KnownMeasurement {
    string_view name;
    uint64_t epoch = 0;
    Measurement* current = nullptr;
};

struct KnownSeries {
    // The measurement and tags exactly as they appear in a line.
    string_view key;
    // The entry of the canonical key, which can be this entry. Null if the key is not valid.
    KnownSeries* canonical = nullptr;
    // The entry of the line that followed last time. Agents send their series in the same order every time.
    KnownSeries* next = nullptr;
    // The remaining members are set only for a canonical key. `tag_keys` is a hash of the tag names.
    KnownMeasurement* measurement = nullptr;
    uint64_t tag_keys = 0, epoch = 0;
    Series* current = nullptr;
    // The key as a Python object, which compiled.pyx creates and releases.
    void* object = nullptr;
    uint32_t tags = 0;
    bool has_tag_time = false;
};

// Only one reader at a time may use a cache.
class SeriesCache {
public:
    std::deque<KnownSeries> entries;
    // The sequence number of the current read.
    uint64_t epoch = 0;

    // Returns the memory used by the cache in bytes, including the Python objects.
    size_t size_bytes() const {
        return entries.size() * (sizeof(KnownSeries) + OBJECT_BYTES) + slots_.size() * sizeof(Slot) + 2 * text_bytes_ +
               measurements_.size() * MEASUREMENT_BYTES;
    }

    // Returns the entry for a non-empty key, creating it if necessary.
    KnownSeries* find(string_view key) {
        bool is_new;
        KnownSeries* const entry = slot_of(key, is_new);
        if (is_new) describe(*entry);
        return entry;
    }

private:
    static constexpr size_t OBJECT_BYTES = 48, MEASUREMENT_BYTES = 80, BLOCK_BYTES = 16 << 10;

    struct Slot {
        uint64_t hash;
        KnownSeries* entry;
    };

    KnownSeries* slot_of(string_view key, bool& is_new) {
        if (2 * entries.size() >= slots_.size()) grow();
        const uint64_t hash = Hash()(key), mask = slots_.size() - 1;
        for (size_t at = hash & mask;; at = (at + 1) & mask) {
            Slot& slot = slots_[at];
            is_new = !slot.entry;
            if (is_new) slot = {hash, &entries.emplace_back(KnownSeries{copy(key)})};
            if (is_new || (slot.hash == hash && slot.entry->key == key)) return slot.entry;
        }
    }

    void grow() {
        std::vector<Slot> larger(std::max<size_t>(64, 2 * slots_.size()));
        for (const Slot& slot : slots_) {
            if (!slot.entry) continue;
            size_t at = slot.hash & (larger.size() - 1);
            while (larger[at].entry) at = (at + 1) & (larger.size() - 1);
            larger[at] = slot;
        }
        slots_.swap(larger);
    }

    void describe(KnownSeries& written) {
        unescaped_.clear();
        const size_t name_end = read_key(written.key, tags_, unescaped_);
        bool is_canonical = true, is_new;
        if (!name_end || !sort_tags(tags_, is_canonical)) return;
        KnownSeries& entry = is_canonical ? written : *slot_of(canonical_key(written.key, name_end, tags_), is_new);
        written.canonical = entry.canonical = &entry;
        if (entry.measurement) return;
        entry.measurement = measurement_of(without_escapes(entry.key.substr(0, name_end), ", ", unescaped_));
        entry.tags = uint32_t(tags_.size());
        for (const Tag& tag : tags_) {
            entry.tag_keys = Hash::mix(entry.tag_keys ^ Hash()(tag.name));
            entry.has_tag_time |= tag.name == "time";
        }
    }

    KnownMeasurement* measurement_of(string_view name) {
        const auto found = measurements_.find(name);
        if (found != measurements_.end()) return &found->second;
        name = copy(name);
        return &measurements_.emplace(name, KnownMeasurement{name}).first->second;
    }

    string_view copy(string_view text) {
        if (text.size() > free_bytes_) {
            text_bytes_ += free_bytes_;
            free_bytes_ = std::max(text.size(), BLOCK_BYTES);
            free_ = blocks_.emplace_back(new char[free_bytes_]).get();
        }
        const string_view copied(static_cast<char*>(std::memcpy(free_, text.data(), text.size())), text.size());
        free_ += text.size();
        free_bytes_ -= text.size();
        text_bytes_ += text.size();
        return copied;
    }

    std::vector<Slot> slots_;
    std::unordered_map<string_view, KnownMeasurement, Hash> measurements_;
    std::vector<std::unique_ptr<char[]>> blocks_;
    char* free_ = nullptr;
    size_t free_bytes_ = 0, text_bytes_ = 0;
    std::vector<Tag> tags_;
    std::deque<std::string> unescaped_;
};

}  // namespace line_protocol
