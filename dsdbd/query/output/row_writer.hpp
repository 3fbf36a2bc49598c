// Writes result rows as JSON arrays, with the same number formatting and escapes as Go's encoding/json.

#pragma once

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace json_rows {

enum Kind { FLOAT, INTEGER, BOOLEAN, TEXT, TIME };

inline void write_integer(std::string& out, int64_t value) {
    char digits[24];
    out.append(digits, std::to_chars(digits, digits + sizeof digits, value).ptr - digits);
}

// Writes the shortest decimal that round-trips. Magnitudes in [1e-6, 1e21) are written without an exponent.
inline void write_float(std::string& out, double value) {
    if (!std::isfinite(value)) {
        out += "null";
        return;
    }
    char text[40];
    const char* const end = std::to_chars(text, text + sizeof text, value, std::chars_format::scientific).ptr;
    const char* at = text;
    if (*at == '-') out += *at++;
    const char* mark = at;
    while (*mark != 'e') ++mark;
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

inline void write_text(std::string& out, std::string_view text) {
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
        out.append(text, written, at - written);
        out += escaped;
        at += width - 1;
        written = at + 1;
    }
    out.append(text, written);
    out += '"';
}

inline void write_two(char* at, int value) { at[0] = char('0' + value / 10), at[1] = char('0' + value % 10); }

// Writes timestamps as RFC 3339 in UTC, without trailing zeros in the fraction.
class TimeWriter {
public:
    void write(std::string& out, int64_t time_ns) {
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

    void write(std::string& out, int64_t row, TimeWriter& times) {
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
                if (unit_ns) write_integer(out, time_ns / unit_ns);
                else times.write(out, time_ns);
            }
        }
    }

private:
    void write_text_of(std::string& out, int64_t row) {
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
inline int64_t write_rows(std::string& out, std::vector<Column>& columns, const Series& series, int64_t start,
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
