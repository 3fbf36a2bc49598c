// Parses a line protocol body into columns. It accepts exactly the lines that grammar.py accepts and produces the same
// points. For an invalid line it only reports the position, so that grammar.py supplies every error message.

#pragma once

#include <algorithm>
#include <cmath>
#include <deque>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <vector>

#include "series_cache.hpp"

namespace line_protocol {

enum Type : uint8_t { FLOAT, INTEGER, STRING, BOOLEAN, UNKNOWN };
constexpr const char* TYPE_NAMES[] = {"float", "integer", "string", "boolean"};
// The number of consecutive IDs reserved for each field: one for the field itself and one for each type.
constexpr uint32_t TYPES = UNKNOWN + 1;

using FieldName = std::pair<const Measurement*, string_view>;
struct FieldNameHash {
    size_t operator()(const FieldName& name) const {
        return Hash::mix(Hash()(name.second) ^ reinterpret_cast<uintptr_t>(name.first));
    }
};

struct Limits {
    size_t line_bytes, key_bytes, string_bytes, reported_lines, parts, columns;
    int64_t min_time_ns, max_time_ns;
};

struct Part;

// `written` is the name as it appears in the first line, including the equals sign, and is empty until then. Values
// whose type differs from the first value go into a separate field, found through `of_type`. These fields have
// consecutive IDs. `alone` is the part that has only this field.
struct Field {
    Measurement* measurement;
    string_view name, written;
    uint32_t number;
    Type type = UNKNOWN;
    Field* first = nullptr;
    Field* of_type[UNKNOWN] = {};
    Part* alone = nullptr;
    bool is_time = name == "time";
    // The index among the fields of the samples, or among the columns of a table.
    int32_t place = -1;
};

// A parsed field value. `bits` holds the number, or the length of the unescaped string. The type is UNKNOWN for an
// unsigned value that is too large.
struct Cell {
    Field* field;
    Type type;
    uint64_t bits;
    string_view text;
};

// The rows of a measurement that have the same fields. The fields are `width` entries of `part_fields`, starting at
// index `fields` and sorted by ID. `number` is the index of the part.
struct Part {
    Measurement* measurement;
    size_t number, fields, width;
    size_t rows = 0;
};

// `place` is the index among the measurements with rows, or -1 before the first row. `last` is the last row's part.
struct Measurement {
    string_view name;
    int32_t place = -1, series = 0;
    Part* last = nullptr;
};

// `number` is the index among all series with rows, or -1 before the first row. `place` is the index among the series
// of the measurement.
struct Series {
    Measurement* measurement;
    KnownSeries* known;
    int32_t number = -1, place = -1;
};

// A parsed row. The values of all rows are stored consecutively, one for each field of the row's part.
struct Row {
    Part* part;
    Series* series;
    int64_t time_ns;
};

enum Reason : uint8_t { SYNTAX, TAG_TIME, FIELD_TIME, LARGE_UNSIGNED };

// A line that is rejected, or that is stored without some of its values.
struct RefusedLine {
    int64_t number;
    string_view line;
    Reason reason = SYNTAX;
    string_view measurement = {};
};

class BodyReader {
public:
    BodyReader(SeriesCache& cache, int64_t unit_ns, const Limits& limits)
        : cache_(cache), limits_(limits), unit_ns_(unit_ns) {
        cache.epoch++;
    }

    // The measurements and series that have rows, in order of first appearance.
    std::vector<Measurement*> measurements;
    std::vector<Series*> series;
    std::deque<Part> parts;
    std::vector<Field*> part_fields;
    std::vector<Row> rows;
    // For each value, the bits of a number or the index of a string. `text_ends` holds its end offset in `texts`.
    std::vector<uint64_t> words;
    std::vector<int32_t> text_ends;
    std::string texts;
    // The first few lines that are invalid, that are well-formed but were dropped, and that have omitted values.
    std::vector<RefusedLine> errors, conflicts, omissions;
    int64_t error_count = 0, conflict_count = 0, omission_count = 0;
    // Returns true if parsing stopped because there were too many parts, fields or sets of tag keys.
    bool has_too_many_parts() const {
        return std::max(parts.size(), tag_sets_.size()) > limits_.parts ||
               std::max(part_fields.size(), tag_keys_) > limits_.columns;
    }

    // Adds the rows of a body, which must live as long as the reader.
    void read(string_view body, int64_t default_time_ns) {
        body_ = body;
        default_time_ns_ = default_time_ns;
        const char *at = body_.data(), *const size = at + body_.size();
        if (words.empty()) words.reserve(std::min<size_t>(body.size() / 16, 1 << 17));
        const char* backslash = find(at, size, '\\');
        for (int64_t number = 1; at < size && !has_too_many_parts(); number++) {
            const char* end = find(at, size, '\n');
            while (at < end && is_blank(*at)) at++;
            if (backslash < at) backslash = find(at, size, '\\');
            // A valid line without a backslash ends at its first newline, so it does not need `line_end`.
            if (at < end && *at != '#' && (backslash < end || !read_line(number, at, end, false))) {
                end = line_end(at);
                read_line(number, at, end, true);
                number += std::count(at, end, '\n');
            }
            at = end + (end < size);
        }
    }

private:
    // Returns the newline that terminates a line, skipping newlines that are escaped or inside a string.
    const char* line_end(const char* at) const {
        const char* const size = body_.data() + body_.size();
        bool in_fields = false, in_string = false;
        int64_t open = 0;  // equals signs minus commas: a quote only opens a string at the start of a value
        for (; at < size; at++) {
            if (*at == '\\') {
                at += size - at > 2;
            } else if (*at == '\n' && !in_string) {
                return at;
            } else if (*at == ' ') {
                in_fields = true;
            } else if (in_fields && *at == '"') {
                in_string ^= open > 0;
            } else if (in_fields && !in_string) {
                open += (*at == '=') - (*at == ',');
            }
        }
        return size;
    }

    // Parses one line. If `is_final` is false, a syntax error returns false without being recorded.
    bool read_line(int64_t number, const char* at, const char* end, bool is_final) {
        if (end[-1] == '\r' && --end == at) return true;
        RefusedLine refused{number, string_view(at, end - at)};
        int64_t time_ns = default_time_ns_;
        const bool is_text = refused.line.size() <= limits_.line_bytes && (is_ascii(at, end) || is_utf8(at, end));
        Series* const series = is_text ? read_point(at, end, time_ns) : nullptr;
        if (!series && !is_final) return false;
        if (series && !series->known->has_tag_time && choose_fields()) {
            add_row(*series, time_ns);
            refused.reason = LARGE_UNSIGNED;
            if (has_omitted_ && size_t(omission_count++) < limits_.reported_lines) omissions.push_back(refused);
            return true;
        }
        if (series) {
            refused.measurement = series->measurement->name;
            refused.reason = series->known->has_tag_time ? TAG_TIME : FIELD_TIME;
        }
        (series ? conflict_count : error_count)++;
        auto& kept = series ? conflicts : errors;
        if (kept.size() < limits_.reported_lines) kept.push_back(refused);
        return true;
    }

    // Parses the fields into `cells_` and returns the series, or null if the line is invalid.
    Series* read_point(const char* at, const char* end, int64_t& time_ns) {
        const KnownSeries* const written = read_series(at, end);
        if (!written || !written->canonical) return nullptr;
        Series* const series = series_of(*written->canonical);
        for (at += written->key.size(); at < end && is_blank(*at); at++) {}
        if (!read_cells(*series->measurement, written->key.size(), at, end)) return nullptr;
        return read_time(at, end, time_ns) ? series : nullptr;
    }

    // --- measurement and tags

    // Returns the cache entry for the key before the first unescaped space, or null if there is no such space.
    KnownSeries* read_series(const char* at, const char* end) {
        KnownSeries* const likely = previous_ ? previous_->next : nullptr;
        if (likely && size_t(end - at) > likely->key.size() && at[likely->key.size()] == ' ' &&
            !std::memcmp(at, likely->key.data(), likely->key.size()))
            return previous_ = likely;
        const char* space = at;
        do space = find(space + 1, end, ' ');
        while (space < end && space[-1] == '\\');
        if (space == end || size_t(space - at) > limits_.key_bytes) return nullptr;
        KnownSeries* const found = cache_.find(string_view(at, space - at));
        if (previous_) previous_->next = found;
        return previous_ = found;
    }

    Series* series_of(KnownSeries& known) {
        if (known.epoch == cache_.epoch) return known.current;
        KnownMeasurement& name = *known.measurement;
        if (name.epoch != cache_.epoch) name.current = &measurements_.emplace_back(Measurement{name.name});
        name.epoch = known.epoch = cache_.epoch;
        return known.current = &series_.emplace_back(Series{name.current, &known});
    }

    // --- fields

    bool read_cells(Measurement& measurement, size_t key_bytes, const char*& at, const char* end) {
        cells_.clear();
        has_omitted_ = false;
        as_last_ = measurement.last != nullptr;
        for (;; at++) {
            const size_t count = cells_.size();
            Cell& cell = cells_.emplace_back();
            const char* const name = at;
            as_last_ = as_last_ && count < measurement.last->width;
            Field* const likely = as_last_ ? part_fields[measurement.last->fields + count] : nullptr;
            if (likely && string_view(at, end - at).substr(0, likely->written.size()) == likely->written) {
                cell.field = likely;
                at += likely->written.size();
            } else {
                as_last_ = false;
                cell.field = read_name(measurement, at, end);
            }
            const size_t separators = 3;  // the 4-byte separator, minus the equals sign
            if (!cell.field || key_bytes + separators + (at - name) > limits_.key_bytes) return false;
            if (!read_value(at, end, cell)) return false;
            if (cell.type == UNKNOWN) {
                cells_.pop_back();
                has_omitted_ = true;
            }
            if (at == end || *at == ' ') break;
        }
        as_last_ = as_last_ && cells_.size() == measurement.last->width;
        const auto is_stored = [](const Cell& cell) { return !cell.field->is_time; };
        return !has_omitted_ || std::any_of(cells_.begin(), cells_.end(), is_stored);
    }

    // Parses a field name and returns its field, or null if the name is missing.
    Field* read_name(Measurement& measurement, const char*& at, const char* end) {
        const char* const start = at;
        while (at < end && *at != '=') {
            if (ends_value(*at)) return nullptr;
            at += *at == '\\' ? 2 : 1;
        }
        if (at >= end || at == start || find(start, at, '\r') < at) return nullptr;
        const string_view written(start, at++ - start);
        Field& field = field_of(measurement, without_escapes(written, ",\" =", owned_));
        if (field.written.empty()) field.written = string_view(start, at - start);
        return &field;
    }

    // `name` must live as long as the reader.
    Field& field_of(Measurement& measurement, string_view name) {
        Field*& field = fields_by_name_[{&measurement, name}];
        if (!field) {
            field = &fields_.emplace_back(Field{&measurement, name, {}, next_number_});
            next_number_ += TYPES;
        }
        return *field;
    }

    bool read_value(const char*& at, const char* end, Cell& cell) const {
        if (at == end) return false;
        if (*at == '"') return read_string(at, end, cell);
        if (is_digit(*at) || *at == '-' || *at == '.') return read_number(at, end, cell);
        const char* const start = at;
        while (at < end && !ends_value(*at)) at++;
        const string_view word(start, at - start);
        cell.type = BOOLEAN;
        cell.bits = word == "t" || word == "T" || word == "true" || word == "True" || word == "TRUE";
        return cell.bits || word == "f" || word == "F" || word == "false" || word == "False" || word == "FALSE";
    }

    bool read_string(const char*& at, const char* end, Cell& cell) const {
        const char* const start = ++at;
        size_t escapes = 0;
        for (; at < end && *at != '"'; at++) {
            if (*at != '\\') continue;
            if (++at == end) return false;
            escapes += *at == '"' || *at == '\\';
        }
        if (at == end) return false;
        cell.type = STRING;
        cell.text = string_view(start, at++ - start);
        cell.bits = cell.text.size() - escapes;
        return cell.bits <= limits_.string_bytes && (at == end || ends_value(*at));
    }

    static bool read_number(const char*& at, const char* end, Cell& cell) {
        const char* const start = at;
        const char* const digits = at + (*at == '-');
        at = skip_digits(digits, end);
        if (at == digits && (at == end || *at != '.')) return false;
        if (at < end && (*at == 'i' || (*at == 'u' && digits == start))) {
            int64_t value = 0;
            cell.type = read_integer(start, at, value) ? INTEGER : UNKNOWN;
            if (*at++ == 'i' && cell.type == UNKNOWN) return false;
            cell.bits = value;
        } else {
            double value;
            cell.type = FLOAT;
            at = read_double(start, end, value);
            if (!at || !std::isfinite(value)) return false;
            std::memcpy(&cell.bits, &value, sizeof value);
        }
        return at == end || ends_value(*at);
    }

    bool read_time(const char* at, const char* end, int64_t& time_ns) const {
        while (at < end && is_blank(*at)) at++;
        if (at == end) return true;
        const char* const stop = skip_digits(at + (*at == '-'), end);
        int64_t time;
        return read_integer(at, stop, time) && std::all_of(stop, end, [](char byte) { return byte == ' '; }) &&
               !__builtin_mul_overflow(time, unit_ns_, &time_ns) && limits_.min_time_ns <= time_ns &&
               time_ns <= limits_.max_time_ns;
    }

    // --- rows

    // Resolves each cell's field by its type. Returns false if the only field is the reserved name "time".
    bool choose_fields() {
        bool has_field = false;
        for (Cell& cell : cells_) {
            Field& field = *cell.field;
            if (field.is_time) continue;
            has_field = true;
            if (field.type == UNKNOWN) field.type = cell.type;
            if (field.type == cell.type) continue;
            cell.field = &field_of_type(field.first ? *field.first : field, cell.type);
            as_last_ = false;
        }
        return has_field;
    }

    Field& field_of_type(Field& first, Type type) {
        if (first.type == type) return first;
        Field*& found = first.of_type[type];
        if (!found) {
            const string_view name = owned_.emplace_back(std::string(first.name) + "\r" + TYPE_NAMES[type]);
            found = &fields_.emplace_back(
                Field{first.measurement, name, first.written, first.number + 1 + type, type, &first});
        }
        return *found;
    }

    void add_row(Series& one, int64_t time_ns) {
        Measurement& measurement = *one.measurement;
        if (measurement.place < 0) {
            measurement.place = int32_t(measurements.size());
            measurements.push_back(&measurement);
        }
        if (one.number < 0) {
            one.number = int32_t(series.size());
            one.place = measurement.series++;
            series.push_back(&one);
            const KnownSeries& known = *one.known;
            const bool is_likely_new = known.tags && known.tag_keys != last_tag_keys_;
            if (is_likely_new && tag_sets_.insert(known.tag_keys).second) tag_keys_ += known.tags;
            last_tag_keys_ = known.tag_keys;
        }
        if (!as_last_) measurement.last = &part_of_cells(measurement);
        measurement.last->rows++;
        rows.push_back({measurement.last, &one, time_ns});
        for (const Cell& cell : cells_) words.push_back(cell.type == STRING ? add_text(cell) : cell.bits);
    }

    // Stores a string value and returns its index.
    uint64_t add_text(const Cell& cell) {
        if (cell.bits == cell.text.size())
            texts.append(cell.text);
        else
            append_unescaped(texts, cell.text, "\"\\");
        text_ends.push_back(int32_t(texts.size()));
        return text_ends.size() - 1;
    }

    // Sorts the cells by field and returns their part. If a field appears twice, the last value wins.
    Part& part_of_cells(Measurement& measurement) {
        if (cells_.size() > 1) sort_cells();
        Part*& part = cells_.size() == 1 ? cells_[0].field->alone : part_of_several();
        if (!part) {
            part = &parts.emplace_back(Part{&measurement, parts.size(), part_fields.size(), cells_.size()});
            for (const Cell& cell : cells_) part_fields.push_back(cell.field);
        }
        return *part;
    }

    Part*& part_of_several() {
        std::string numbers(cells_.size() * sizeof(uint32_t), '\0');
        for (size_t at = 0; at < cells_.size(); at++)
            std::memcpy(&numbers[at * sizeof(uint32_t)], &cells_[at].field->number, sizeof(uint32_t));
        return parts_by_fields_[numbers];
    }

    void sort_cells() {
        const auto by_field = [](const Cell& one, const Cell& other) {
            return one.field->number / TYPES < other.field->number / TYPES;
        };
        if (!std::is_sorted(cells_.begin(), cells_.end(), by_field))
            std::stable_sort(cells_.begin(), cells_.end(), by_field);
        size_t count = 0;
        for (size_t at = 0; at < cells_.size(); at++) {
            const bool is_given_again =
                at + 1 < cells_.size() && cells_[at + 1].field->number / TYPES == cells_[at].field->number / TYPES;
            if (!cells_[at].field->is_time && !is_given_again) cells_[count++] = cells_[at];
        }
        cells_.resize(count);
    }

    SeriesCache& cache_;
    KnownSeries* previous_ = nullptr;
    const Limits limits_;
    string_view body_;
    const int64_t unit_ns_;
    int64_t default_time_ns_ = 0;
    std::deque<Measurement> measurements_;
    std::deque<Field> fields_;
    std::unordered_map<FieldName, Field*, FieldNameHash> fields_by_name_;
    uint32_t next_number_ = 0;
    // The parts that have at least two fields, keyed by their field IDs.
    std::unordered_map<std::string, Part*, Hash> parts_by_fields_;
    std::deque<Series> series_;
    // Storage for strings that do not appear verbatim in the body.
    std::deque<std::string> owned_;
    // The hashes of the distinct sets of tag keys, and the total number of keys in those sets.
    std::unordered_set<uint64_t> tag_sets_;
    size_t tag_keys_ = 0;
    uint64_t last_tag_keys_ = 0;
    std::vector<Cell> cells_;
    // True if the cells have the same fields as the measurement's last part.
    bool as_last_ = false;
    // True if the line has an unsigned value that is too large, and that is therefore not in `cells_`.
    bool has_omitted_ = false;
};

}  // namespace line_protocol
