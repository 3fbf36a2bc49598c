// Copies ranges of sorted rows into one result, and merges the rows of a series that have the same timestamp.

#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <numeric>
#include <vector>

namespace small_scan {

// One field's values for consecutive rows. `values` is null if no row has the field; `valid` is null if all rows do.
struct Cells {
    const char* values = nullptr;
    const uint8_t* valid = nullptr;
};

// Rows of one series in time order. `cells` is the index in Merger::cells of the slice's first field.
struct Slice {
    int64_t position;
    const int64_t* times;
    int64_t rows;
    size_t cells;
    bool is_unique;
};

// A value that has not been sorted into a block yet.
struct Value {
    int64_t position;
    int64_t time;
    int64_t word;
    size_t field;
};

// A column of the result. `width` is 8 for numbers and 1 for booleans.
struct Output {
    char* values;
    uint8_t* valid;
    size_t width;
    bool is_complete;
};

class Merger {
public:
    std::vector<Slice> slices;
    std::vector<Cells> cells;
    std::vector<Value> loose;
    std::vector<Output> fields;
    int64_t* times = nullptr;
    int32_t* run_series = nullptr;
    int64_t* run_starts = nullptr;
    int64_t rows = 0, runs = 0;

    // Writes the rows that have at least one value. If `edge` is nonzero, only that many rows are written per series:
    // the newest rows if `newest` is set, and otherwise the oldest. Returns false if a field has two values at one
    // timestamp, because resolving that conflict requires row versions.
    bool merge(int64_t edge, bool newest) {
        std::sort(slices.begin(), slices.end(), [](const Slice& a, const Slice& b) {
            return a.position != b.position ? a.position < b.position : a.times[0] < b.times[0];
        });
        const auto precedes = [](const Value& a, const Value& b) {
            return a.position != b.position ? a.position < b.position : a.time < b.time;
        };
        // The values of each shared segment are already sorted, which a merge sort takes advantage of.
        if (!std::is_sorted(loose.begin(), loose.end(), precedes)) std::stable_sort(loose.begin(), loose.end(), precedes);
        size_t slice = 0, value = 0;
        while (slice < slices.size() || value < loose.size()) {
            const int64_t position = std::min(slice < slices.size() ? slices[slice].position : INT64_MAX,
                                              value < loose.size() ? loose[value].position : INT64_MAX);
            const int64_t start = rows;
            bool is_sorted = true, has_gaps = false;
            for (; slice < slices.size() && slices[slice].position == position; ++slice) {
                const Slice& next = slices[slice];
                is_sorted = is_sorted && next.is_unique && (rows == start || times[rows - 1] < next.times[0]);
                has_gaps |= append(next);
            }
            for (const size_t first = value; value < loose.size() && loose[value].position == position; ++value) {
                const Value& next = loose[value];
                if (value == first || loose[value - 1].time != next.time) {
                    is_sorted = is_sorted && (rows == start || times[rows - 1] < next.time);
                    for (Output& field : fields) clear(field, rows, 1);
                    times[rows++] = next.time;
                }
                if (!set(fields[next.field], rows - 1, next.word)) return false;
            }
            if ((!is_sorted || has_gaps) && !sort_and_merge(start, is_sorted)) return false;
            if (edge && rows - start > edge) {
                if (newest) move(rows - edge, start, edge);
                rows = start + edge;
            }
            if (rows > start) {
                run_series[runs] = int32_t(position);
                run_starts[runs++] = start;
            }
        }
        for (Output& field : fields) field.is_complete = !std::memchr(field.valid, 0, size_t(rows));
        return true;
    }

private:
    static void clear(Output& field, int64_t row, int64_t count) {
        std::memset(field.values + row * field.width, 0, count * field.width);
        std::memset(field.valid + row, 0, count);
    }

    static bool set(Output& field, int64_t row, int64_t word) {
        if (field.valid[row]) return false;
        field.valid[row] = 1;
        if (field.width == 1) field.values[row] = word != 0;
        else std::memcpy(field.values + row * 8, &word, 8);
        return true;
    }

    // Appends a slice to the output. Returns true if any of its rows may be null in every field.
    bool append(const Slice& slice) {
        bool has_gaps = true;
        std::memcpy(times + rows, slice.times, slice.rows * 8);
        for (size_t at = 0; at < fields.size(); ++at) {
            Output& field = fields[at];
            const Cells& source = cells[slice.cells + at];
            if (!source.values) {
                clear(field, rows, slice.rows);
                continue;
            }
            std::memcpy(field.values + rows * field.width, source.values, slice.rows * field.width);
            if (source.valid) std::memcpy(field.valid + rows, source.valid, slice.rows);
            else std::memset(field.valid + rows, 1, slice.rows);
            has_gaps = has_gaps && source.valid && std::memchr(source.valid, 0, size_t(slice.rows));
        }
        rows += slice.rows;
        return has_gaps;
    }

    void move(int64_t from, int64_t to, int64_t count) {
        std::memmove(times + to, times + from, count * 8);
        for (Output& field : fields) {
            std::memmove(field.values + to * field.width, field.values + from * field.width, count * field.width);
            std::memmove(field.valid + to, field.valid + from, count);
        }
    }

    // Sorts the rows from `start` by time, merges rows with equal timestamps, and drops rows that have no value.
    bool sort_and_merge(int64_t start, bool is_sorted) {
        const size_t count = size_t(rows - start), columns = fields.size();
        const std::vector<int64_t> old_times(times + start, times + rows);
        std::vector<int64_t> words(count * columns), order(count);
        std::vector<uint8_t> valid(count * columns);
        for (size_t at = 0; at < columns; ++at) {
            const Output& field = fields[at];
            std::memcpy(&valid[at * count], field.valid + start, count);
            if (field.width == 8) std::memcpy(&words[at * count], field.values + start * 8, count * 8);
            else std::copy_n(field.values + start, count, &words[at * count]);
            clear(fields[at], start, int64_t(count));
        }
        std::iota(order.begin(), order.end(), 0);
        if (!is_sorted) {
            std::stable_sort(order.begin(), order.end(), [&](int64_t a, int64_t b) { return old_times[a] < old_times[b]; });
        }
        rows = start;
        for (const int64_t row : order) {
            for (size_t at = 0; at < columns; ++at) {
                if (!valid[at * count + row]) continue;
                if (rows == start || times[rows - 1] != old_times[row]) times[rows++] = old_times[row];
                if (!set(fields[at], rows - 1, words[at * count + row])) return false;
            }
        }
        return true;
    }
};

}  // namespace small_scan
