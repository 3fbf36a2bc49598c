// Parsing of the series key (measurement and tags) at the start of a line.

#pragma once

#include <algorithm>
#include <deque>
#include <vector>

#include "text.hpp"

namespace line_protocol {

// `name` is the unescaped tag key, and `written_name` is the key as it appears in the line.
struct Tag {
    string_view name, written_name, value;
};

// Returns the offset of the first unescaped comma or `other` character, or the end of the key.
inline size_t delimiter(string_view key, size_t at, char other = ',') {
    while (at < key.size() && ((key[at] != ',' && key[at] != other) || key[at - 1] == '\\')) at++;
    return std::min(at, key.size());
}

// Returns the unescaped string. If it had any escapes, the result is stored in `owned`.
inline string_view without_escapes(string_view text, string_view special, std::deque<std::string>& owned) {
    return text.find('\\') == text.npos ? text : owned.emplace_back(unescape(text, special));
}

// Parses the tags and returns the end offset of the measurement name, or 0 if the key is invalid.
inline size_t read_key(string_view key, std::vector<Tag>& tags, std::deque<std::string>& owned) {
    tags.clear();
    if (key[0] == ',' || key.find('\r') != key.npos) return 0;
    const size_t name_end = delimiter(key, 1);
    for (size_t at = name_end; at < key.size();) {
        const size_t name = at + 1;
        const size_t equals = delimiter(key, name + 1, '=');
        const size_t value = equals + 1;
        if (value >= key.size() || key[name] == ',' || key[name] == '=' || key[equals] == ',' || key[value] == ',')
            return 0;
        at = delimiter(key, value + 1, '=');
        if (at < key.size() && key[at] == '=') return 0;
        const string_view written = key.substr(name, equals - name);
        tags.push_back({without_escapes(written, ", =", owned), written, key.substr(value, at - value)});
    }
    return name_end;
}

// Sorts the tags by name and returns false on a duplicate. `is_canonical` reports whether the key was already
// canonical.
inline bool sort_tags(std::vector<Tag>& tags, bool& is_canonical) {
    const auto by_name = [](const Tag& one, const Tag& other) { return one.name < other.name; };
    const auto same = [](const Tag& one, const Tag& other) { return one.name == other.name; };
    const auto has_sign = [](const Tag& tag) { return tag.value[0] == '='; };
    is_canonical = std::is_sorted(tags.begin(), tags.end(), by_name);
    if (!is_canonical) std::sort(tags.begin(), tags.end(), by_name);
    is_canonical = is_canonical && std::none_of(tags.begin(), tags.end(), has_sign);
    return std::adjacent_find(tags.begin(), tags.end(), same) == tags.end();
}

// Builds the canonical key. `key` starts with the measurement name, which ends at `name_end`.
inline std::string canonical_key(string_view key, size_t name_end, const std::vector<Tag>& tags) {
    std::string canonical;
    canonical.reserve(key.size() + tags.size());
    canonical.append(key.substr(0, name_end));
    for (const Tag& tag : tags) {
        canonical.push_back(',');
        canonical.append(tag.written_name).push_back('=');
        if (tag.value[0] == '=') canonical.push_back('\\');
        canonical.append(tag.value);
    }
    return canonical;
}

}  // namespace line_protocol
