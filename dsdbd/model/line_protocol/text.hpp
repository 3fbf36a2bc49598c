// Helpers for the strings and numbers of line protocol.

#pragma once

#include <locale.h>

#include <charconv>
#include <cstdint>
#include <cstring>
#include <random>
#include <string>
#include <string_view>

#if defined(__APPLE__)
#include <xlocale.h>
#endif

namespace line_protocol {

using std::string_view;

// A string hash with a secret seed, so that clients cannot choose many strings that collide.
struct Hash {
    size_t operator()(string_view text) const {
        static const uint64_t seed = uint64_t(std::random_device{}()) << 32 | std::random_device{}();
        uint64_t hash = seed ^ text.size(), word;
        const char* at = text.data();
        size_t left = text.size();
        for (; left >= 8; at += 8, left -= 8) {
            std::memcpy(&word, at, 8);
            hash = mix(hash ^ word);
        }
        word = 0;
        std::memcpy(&word, at, left);
        return mix(hash ^ word ^ seed >> 7);
    }
    static uint64_t mix(uint64_t word) {
        const auto product = static_cast<unsigned __int128>(word) * 0x9E3779B97F4A7C15u;
        return uint64_t(product) ^ uint64_t(product >> 64);
    }
};

inline bool is_blank(char byte) { return byte == ' ' || byte == '\t' || byte == '\0'; }
inline bool is_digit(char byte) { return byte >= '0' && byte <= '9'; }
inline bool ends_value(char byte) { return byte == ',' || byte == ' '; }

inline const char* find(const char* at, const char* end, char byte) {
    const void* found = at < end ? std::memchr(at, byte, end - at) : nullptr;
    return found ? static_cast<const char*>(found) : end;
}

inline const char* skip_digits(const char* at, const char* end) {
    while (at < end && is_digit(*at)) at++;
    return at;
}

// Appends `text`, removing each backslash that precedes a character in `special`.
inline void append_unescaped(std::string& plain, string_view text, string_view special) {
    for (size_t at = 0; at < text.size(); at++) {
        if (text[at] == '\\' && at + 1 < text.size() && special.find(text[at + 1]) != special.npos) at++;
        plain.push_back(text[at]);
    }
}

inline std::string unescape(string_view text, string_view special) {
    std::string plain;
    append_unescaped(plain, text, special);
    return plain;
}

inline bool is_ascii(const char* at, const char* end) {
    char all = 0;
    for (; at < end; at++) all |= *at;
    return !(all & 0x80);
}

inline bool is_utf8(const char* at, const char* end) {
    while (at < end) {
        uint64_t word;
        if (end - at >= 8 && (std::memcpy(&word, at, 8), !(word & 0x8080808080808080u))) {
            at += 8;
            continue;
        }
        const unsigned first = static_cast<unsigned char>(*at++);
        if (first < 0x80) continue;
        const int more = first >= 0xF0 ? 3 : first >= 0xE0 ? 2 : 1;
        if (first < 0xC2 || first > 0xF4 || end - at < more) return false;
        // Reject overlong encodings, surrogates and code points above U+10FFFF.
        const unsigned second = static_cast<unsigned char>(*at);
        const unsigned least = first == 0xE0 ? 0xA0 : first == 0xF0 ? 0x90 : 0x80;
        const unsigned most = first == 0xED ? 0x9F : first == 0xF4 ? 0x8F : 0xBF;
        if (second < least || second > most) return false;
        for (const char* stop = at + more; at < stop; at++)
            if ((*at & 0xC0) != 0x80) return false;
    }
    return true;
}

// Parses a float and returns its end, or null if it is invalid. Overflow yields infinity. The input must start with a
// digit or a decimal point, optionally preceded by a minus sign.
inline const char* read_double(const char* at, const char* end, double& value) {
#if defined(__cpp_lib_to_chars)
    const auto result = std::from_chars(at, end, value);
    // from_chars also reports underflow to 0 as out of range.
    if (result.ec != std::errc::result_out_of_range) return result.ec == std::errc() ? result.ptr : nullptr;
#endif
    static const locale_t plain = newlocale(LC_ALL_MASK, "C", nullptr);
    const string_view rest(at, end - at);
    const std::string number(rest.substr(0, rest.find_first_not_of("0123456789.eE+-")));
    char* stop = nullptr;
    value = strtod_l(number.c_str(), &stop, plain);
    return stop == number.c_str() ? nullptr : at + (stop - number.c_str());
}

// Parses an integer with an optional minus sign. Returns false if there are no digits or the value overflows.
inline bool read_integer(const char* at, const char* end, int64_t& value) {
    const bool negative = at < end && *at == '-';
    at += negative;
    if (at == end) return false;
    while (at < end - 1 && *at == '0') at++;
    if (end - at > 19) return false;
    uint64_t number = 0;
    for (; at < end; at++) number = number * 10 + (*at - '0');
    if (number > uint64_t(INT64_MAX) + negative) return false;
    value = int64_t(negative ? 0 - number : number);
    return true;
}

}  // namespace line_protocol
