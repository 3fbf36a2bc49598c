// Writes result rows as JSON arrays, with the same number formatting and escapes as Go's encoding/json.

#pragma once

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace json_rows {

enum Kind { FLOAT, INTEGER, BOOLEAN, TEXT, TIME };

// A growing buffer whose appends are inlined, unlike those of std::string.
class Output {
public:
    const char* data() const { return bytes_.get(); }
    size_t size() const { return size_; }
    void reserve(size_t capacity) {
        std::unique_ptr<char[]> larger(new char[capacity_ = std::max(capacity, size_)]);
        if (size_) std::memcpy(larger.get(), bytes_.get(), size_);
        bytes_ = std::move(larger);
    }
    // Returns space for `count` bytes. Pass the end of the bytes written to `advance_to`.
    char* room(size_t count) {
        if (size_ + count >= capacity_) reserve(2 * size_ + count + 1);
        return bytes_.get() + size_;
    }
    void advance_to(const char* end) { size_ = size_t(end - bytes_.get()); }
    void append(const char* text, size_t count) { std::memcpy(room(count), text, count), size_ += count; }
    void append(size_t count, char letter) { std::memset(room(count), letter, count), size_ += count; }
    void operator+=(char letter) { *room(1) = letter, ++size_; }
    void operator+=(std::string_view text) { append(text.data(), text.size()); }

private:
    std::unique_ptr<char[]> bytes_;
    size_t size_ = 0, capacity_ = 0;
};

// The numbers 0 to 9999 with leading zeros.
inline constexpr auto FOUR_DIGITS = [] {
    std::array<char, 40'000> digits{};
    for (int number = 0; number < 10'000; ++number)
        for (int at = 3, rest = number; at >= 0; --at, rest /= 10) digits[4 * number + at] = char('0' + rest % 10);
    return digits;
}();

// Writes a number and returns its end. It may overwrite up to 20 bytes.
inline char* write_digits(char* at, uint64_t number) {
    unsigned groups[4], count = 0;
    for (; number >= 10'000; number /= 10'000) groups[count++] = unsigned(number % 10'000);
    const int zeros = (number < 1000) + (number < 100) + (number < 10);
    std::memcpy(at, &FOUR_DIGITS[4 * number + zeros], 4);
    for (at += 4 - zeros; count; at += 4) std::memcpy(at, &FOUR_DIGITS[4 * groups[--count]], 4);
    return at;
}

inline void write_integer(Output& out, int64_t value) {
    char* at = out.room(24);
    if (value < 0) *at++ = '-';
    out.advance_to(write_digits(at, value < 0 ? 0 - uint64_t(value) : uint64_t(value)));
}

#ifdef __SIZEOF_INT128__
inline constexpr auto POWERS_OF_FIVE = [] {
    std::array<uint64_t, 22> powers{1};
    for (size_t at = 1; at < powers.size(); ++at) powers[at] = 5 * powers[at - 1];
    return powers;
}();

// Writes the shortest decimal for a magnitude from 2^-14 to 2^50, or returns false. In that range, the arithmetic is
// exact in 128 bits, and faster than std::to_chars.
inline bool write_moderate(Output& out, double value) {
    uint64_t bits;
    std::memcpy(&bits, &value, 8);
    const uint64_t fraction = bits << 12 >> 12;
    const int halvings = 1075 - int(bits >> 52 & 0x7ff);
    if (halvings < 3 || halvings > 66 || !fraction) return false;  // A power of two has unequal gaps to its neighbors.
    // With this many decimals, neighboring doubles are 1 to 10 units of the last digit apart. `gap` is that distance,
    // and `exact` is the value, both with `shift` binary places.
    const int decimals = (halvings * 78'913 >> 18) + 1, shift = halvings - decimals;
    const uint64_t gap = POWERS_OF_FIVE[decimals], unit = uint64_t(1) << shift;
    const auto exact = static_cast<unsigned __int128>(fraction | uint64_t(1) << 52) * gap;
    const uint64_t whole = uint64_t(exact >> shift), rest = uint64_t(exact) & (unit - 1);
    // At most one multiple of ten rounds to this double. If there is none, take the nearest integer.
    const uint64_t last = whole % 10, above_ten = last * unit + rest;
    uint64_t digits = whole + (2 * rest + (whole & 1) > unit);
    digits = 2 * above_ten < gap ? whole - last : digits;
    digits = 2 * (10 * unit - above_ten) < gap ? whole - last + 10 : digits;
    char text[48] = "0000";
    const int length = std::max(16 + (digits >= 10'000'000'000'000'000), decimals + 1);
    for (int at = 20; at; at -= 4, digits /= 10'000) std::memcpy(text + at, &FOUR_DIGITS[4 * (digits % 10'000)], 4);
    char* at = out.room(64);
    *at = '-';
    at += bits >> 63;
    std::memcpy(at, text + 24 - length, 16);
    at += length - decimals;
    *at++ = '.';
    std::memcpy(at, text + 24 - decimals, 24);
    at += decimals - (text[23] == '0');
    while (at[-1] == '0') --at;
    out.advance_to(at - (at[-1] == '.'));
    return true;
}
#else
inline bool write_moderate(Output&, double) { return false; }
#endif

// Writes the shortest decimal that round-trips. Magnitudes in [1e-6, 1e21) are written without an exponent.
inline void write_float(Output& out, double value) {
    const double size = std::fabs(value);
    // Two decimals of at most 15 digits never round to the same double, so such a decimal is the shortest.
    if (const int64_t scaled = size < 1e11 ? int64_t(size * 1e4 + 0.5) : 0; double(scaled) / 1e4 == size) {
        char* at = out.room(32);
        if (std::signbit(value)) *at++ = '-';
        at = write_digits(at, uint64_t(scaled / 10'000));
        if (const int64_t fraction = scaled % 10'000) {
            *at = '.';
            std::memcpy(at + 1, &FOUR_DIGITS[4 * fraction], 4);
            at += 5 - (fraction % 10 == 0) - (fraction % 100 == 0) - (fraction % 1000 == 0);
        }
        out.advance_to(at);
        return;
    }
    if (write_moderate(out, value)) return;
    if (!std::isfinite(value)) {
        out += "null";
        return;
    }
    char text[40];
    const char* const end = std::to_chars(text, text + sizeof text, value, std::chars_format::scientific).ptr;
    const char* at = text;
    if (*at == '-') out += *at++;
    const char* mark = end[-4] == 'e' ? end - 4 : end - 5;
    int exponent = 0;
    std::from_chars(mark + (mark[1] == '+' ? 2 : 1), end, exponent);
    const int rest = mark - at > 2 ? int(mark - at - 2) : 0;
    if (value != 0 && (exponent < -6 || exponent >= 21)) {
        out.append(at, mark - at);
        out += 'e';
        out += exponent < 0 ? '-' : '+';
        write_integer(out, std::abs(exponent));
    } else if (exponent < 0) {
        out += "0.";
        out.append(-exponent - 1, '0');
        out += *at;
        out.append(at + 2, rest);
    } else {
        const int whole = std::min(rest, exponent);
        out += *at;
        out.append(at + 2, whole);
        out.append(exponent - whole, '0');
        if (rest > whole) {
            out += '.';
            out.append(at + 2 + whole, rest - whole);
        }
    }
}

template <typename Out>
void write_text(Out& out, std::string_view text) {
    static const char hex[] = "0123456789abcdef";
    out += '"';
    size_t written = 0;
    for (size_t at = 0; at < text.size(); ++at) {
        const unsigned char letter = text[at];
        size_t width = 1;
        char escaped[7] = "\\u00";
        if (letter == '"' || letter == '\\') {
            escaped[1] = letter, escaped[2] = 0;
        } else if (letter == '\n' || letter == '\r' || letter == '\t') {
            escaped[1] = letter == '\n' ? 'n' : letter == '\r' ? 'r' : 't', escaped[2] = 0;
        } else if (letter < 0x20 || letter == '<' || letter == '>' || letter == '&') {
            escaped[4] = hex[letter >> 4], escaped[5] = hex[letter & 15], escaped[6] = 0;
        } else if (letter == 0xe2 && (text.substr(at, 3) == "\u2028" || text.substr(at, 3) == "\u2029")) {
            std::memcpy(escaped, text[at + 2] == '\xa8' ? "\\u2028" : "\\u2029", 7);
            width = 3;
        } else {
            continue;
        }
        out += text.substr(written, at - written);
        out += escaped;
        at += width - 1;
        written = at + 1;
    }
    out += text.substr(written);
    out += '"';
}

inline void write_two(char* at, int value) { at[0] = char('0' + value / 10), at[1] = char('0' + value % 10); }

// Writes timestamps as RFC 3339 in UTC, without trailing zeros in the fraction.
class TimeWriter {
public:
    void write(Output& out, int64_t time_ns) {
        int64_t second = time_ns / 1'000'000'000, fraction = time_ns % 1'000'000'000;
        if (fraction < 0) fraction += 1'000'000'000, --second;
        int64_t day = second / 86'400, clock = second % 86'400;
        if (clock < 0) clock += 86'400, --day;
        if (day != day_) set_day(day);
        write_two(text_ + 12, int(clock / 3600));
        write_two(text_ + 15, int(clock / 60 % 60));
        write_two(text_ + 18, int(clock % 60));
        out.append(text_, 20);
        if (fraction) {
            char digits[11] = ".000000000";
            for (int at = 9; at; --at, fraction /= 10) digits[at] = char('0' + fraction % 10);
            size_t size = 10;
            while (digits[size - 1] == '0') --size;
            out.append(digits, size);
        }
        out += "Z\"";
    }

private:
    // Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms": civil_from_days.
    void set_day(int64_t day) {
        day_ = day;
        const int64_t shifted = day + 719'468, era = (shifted >= 0 ? shifted : shifted - 146'096) / 146'097;
        const int64_t of_era = shifted - era * 146'097;
        const int64_t year = (of_era - of_era / 1460 + of_era / 36'524 - of_era / 146'096) / 365;
        const int64_t of_year = of_era - (365 * year + year / 4 - year / 100), part = (5 * of_year + 2) / 153;
        const int month = int(part < 10 ? part + 3 : part - 9);
        const int number = int(year + era * 400 + (month <= 2));
        write_two(text_ + 1, number / 100);
        write_two(text_ + 3, number % 100);
        write_two(text_ + 6, month);
        write_two(text_ + 9, int(of_year - (153 * part + 2) / 5 + 1));
    }

    int64_t day_ = INT64_MIN;
    char text_[21] = "\"0000-00-00T00:00:00";
};

constexpr int64_t MOST_CELLS = 1 << 16;

struct Column {
    Kind kind;
    const void* values = nullptr;     // doubles, int64, bytes, or int32 string codes (null if not dictionary-encoded)
    const uint8_t* valid = nullptr;   // null when every row has a value
    const int32_t* offsets = nullptr; // string offsets into `texts`
    const char* texts = nullptr;
    int64_t distinct = 0;             // dictionary size
    int64_t unit_ns = 0;              // timestamp unit; 0 for RFC 3339
    std::vector<std::string> cells{}; // cached JSON for each dictionary entry

    void write(Output& out, int64_t row, TimeWriter& times) {
        if (valid && !valid[row]) {
            out += "null";
            return;
        }
        switch (kind) {
            case FLOAT: write_float(out, static_cast<const double*>(values)[row]); break;
            case INTEGER: write_integer(out, static_cast<const int64_t*>(values)[row]); break;
            case BOOLEAN: out += static_cast<const uint8_t*>(values)[row] ? "true" : "false"; break;
            case TEXT: write_text_of(out, row); break;
            case TIME: {
                const int64_t time_ns = static_cast<const int64_t*>(values)[row];
                // Dividing by a constant is much faster, and Grafana always requests milliseconds.
                if (unit_ns == 1'000'000) write_integer(out, time_ns / 1'000'000);
                else if (unit_ns) write_integer(out, time_ns / unit_ns);
                else times.write(out, time_ns);
            }
        }
    }

private:
    void write_text_of(Output& out, int64_t row) {
        const auto* codes = static_cast<const int32_t*>(values);
        const int64_t at = codes ? codes[row] : row;
        const std::string_view text(texts + offsets[at], size_t(offsets[at + 1] - offsets[at]));
        if (!codes || distinct > MOST_CELLS) {
            write_text(out, text);
            return;
        }
        if (cells.empty()) cells.resize(size_t(distinct));
        std::string& cell = cells[size_t(at)];
        if (cell.empty()) write_text(cell, text);
        out += cell;
    }
};

inline void write_quoted(std::string& out, const char* text, size_t size) { write_text(out, {text, size}); }

// The series boundaries within `rows` rows. `heads` holds the JSON before each series that starts in the written range.
struct Series {
    const int64_t* starts = nullptr;
    int64_t count = 0, rows = 0;
    std::vector<std::string> heads;
    std::string tail;
    // The separator between the rows of a series.
    char separator = ',';
};

// Appends the rows from `start` to `stop`, or until the output reaches `most_bytes`. Returns the next row.
inline int64_t write_rows(Output& out, std::vector<Column>& columns, const Series& series, int64_t start,
                          int64_t stop, size_t most_bytes) {
    TimeWriter times;
    int64_t row = start, next = std::lower_bound(series.starts, series.starts + series.count, start) - series.starts;
    for (size_t head = 0; row < stop && out.size() < most_bytes; ++row) {
        if (next < series.count && series.starts[next] == row) {
            if (next++) out += ',';
            out += series.heads.at(head++);
        }
        char before = '[';
        for (Column& column : columns) {
            out += before;
            column.write(out, row, times);
            before = ',';
        }
        out += ']';
        if (row + 1 == (next < series.count ? series.starts[next] : series.rows)) out += series.tail;
        else out += series.separator;
    }
    return row;
}

}  // namespace json_rows
