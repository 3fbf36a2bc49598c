// The inner loops of PromQL. Each has a NumPy implementation, which is the reference.

#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <string>
#include <vector>

#include "../query/output/row_writer.hpp"

namespace promql {

// Series i has the samples from offsets[i] up to offsets[i + 1], in ascending time order.
struct Samples {
    int64_t series;
    const int64_t *offsets, *time_ms;
    const double* values;
};

// The window of step i is (first_ms + i * step_ms - range_ms, first_ms + i * step_ms].
struct Windows {
    int64_t first_ms, step_ms, steps, range_ms;
};

// Converts a run's timestamps to milliseconds. Returns false unless they strictly ascend, starting after `previous_ms`.
inline bool copy_times(const int64_t* from, int64_t count, bool are_ms, int64_t previous_ms, int64_t* to) {
    bool ascends = true;
    for (int64_t at = 0; at < count; ++at) {
        const int64_t time = from[at];
        const int64_t time_ms = are_ms ? time : time >= 0 ? int64_t(uint64_t(time) / 1000000) : ~(~time / 1000000);
        ascends &= time_ms > previous_ms;
        to[at] = previous_ms = time_ms;
    }
    return ascends;
}

// Returns the index of the first sample from `at` up to `stop` that is later than `limit_ms`.
inline int64_t advance(const int64_t* time_ms, int64_t at, int64_t stop, int64_t limit_ms) {
    while (at + 32 < stop && time_ms[at + 32] <= limit_ms) at += 32;
    while (at < stop && time_ms[at] <= limit_ms) ++at;
    return at;
}

// Calls visit(cell, first, end, end_ms) for each step of a series. The window has the samples from first up to end.
template <class Visit>
inline void each_window(const Samples& samples, const Windows& windows, int64_t row, Visit visit) {
    const int64_t stop = samples.offsets[row + 1];
    int64_t first = samples.offsets[row], end = first, end_ms = windows.first_ms;
    for (int64_t step = 0; step < windows.steps; ++step, end_ms += windows.step_ms) {
        end = advance(samples.time_ms, end, stop, end_ms);
        first = advance(samples.time_ms, first, end, end_ms - windows.range_ms);
        visit(row * windows.steps + step, first, end, end_ms);
    }
}

inline void window_bounds(Samples samples, Windows windows, int64_t* firsts, int64_t* ends) {
    for (int64_t row = 0; row < samples.series; ++row)
        each_window(samples, windows, row, [=](int64_t cell, int64_t first, int64_t end, int64_t) {
            firsts[cell] = first, ends[cell] = end;
        });
}

inline void last_values(Samples samples, Windows windows, double* results, uint8_t* present) {
    for (int64_t row = 0; row < samples.series; ++row)
        each_window(samples, windows, row, [=](int64_t cell, int64_t first, int64_t end, int64_t) {
            present[cell] = end > first;
            results[cell] = end > first ? samples.values[end - 1] : 0;
        });
}

// The sum of a queue of values, in amortized constant time. Subtracting removed values would leave rounding errors.
class QueueSum {
   public:
    void push(double value) { newer_.push_back(value), newer_sum_ += value; }
    void pop() {
        if (older_sums_.empty()) {
            for (double sum = 0; !newer_.empty(); newer_.pop_back()) older_sums_.push_back(sum += newer_.back());
            newer_sum_ = 0;
        }
        older_sums_.pop_back();
    }
    double sum() const { return (older_sums_.empty() ? 0 : older_sums_.back()) + newer_sum_; }

   private:
    std::vector<double> newer_, older_sums_;
    double newer_sum_ = 0;
};

// Computes rate, increase and delta.
inline void extrapolated(Samples samples, Windows windows, bool is_counter, bool per_second, double* results,
                         uint8_t* present) {
    const double* values = samples.values;
    const double range_s = double(windows.range_ms) / 1000;
    std::vector<int64_t> resets;  // the index of the sample before each counter reset
    for (int64_t row = 0; row < samples.series; ++row) {
        resets.clear();
        for (int64_t at = samples.offsets[row]; is_counter && at + 1 < samples.offsets[row + 1]; ++at)
            if (values[at + 1] < values[at]) resets.push_back(at);
        QueueSum before_resets;  // holds the values of the resets from `removed` up to `added`
        size_t removed = 0, added = 0;
        each_window(samples, windows, row, [&](int64_t cell, int64_t first, int64_t end, int64_t end_ms) {
            present[cell] = end - first >= 2;
            results[cell] = 0;
            if (end - first < 2) return;
            double change = values[end - 1] - values[first];
            for (; added < resets.size() && resets[added] < end - 1; ++added) before_resets.push(values[resets[added]]);
            for (; removed < added && resets[removed] < first; ++removed) before_resets.pop();
            if (removed < added) change += before_resets.sum();
            const int64_t first_ms = samples.time_ms[first], last_ms = samples.time_ms[end - 1];
            const double sampled_s = double(last_ms - first_ms) / 1000;
            const double interval_s = sampled_s / double(end - 1 - first);
            double before_s = double(first_ms - end_ms + windows.range_ms) / 1000;
            double after_s = double(end_ms - last_ms) / 1000;
            if (before_s >= interval_s * 1.1) before_s = interval_s / 2;
            if (after_s >= interval_s * 1.1) after_s = interval_s / 2;
            if (is_counter && change > 0 && values[first] >= 0) {
                const double until_zero_s = sampled_s * (values[first] / change);
                if (until_zero_s < before_s) before_s = until_zero_s;
            }
            const double factor = (sampled_s + before_s + after_s) / sampled_s;
            results[cell] = change * (per_second ? factor / range_s : factor);
        });
    }
}

// Adds the rows of each group, with compensation for rounding errors. `sums` and `found` must be zeroed.
inline void group_sums(const double* values, const uint8_t* present, const int64_t* group_of, int64_t series,
                       int64_t steps, int64_t groups, double* sums, uint8_t* found) {
    std::vector<double> errors(size_t(groups * steps));
    for (int64_t row = 0; row < series; ++row, values += steps, present += steps) {
        const int64_t start = group_of[row] * steps;
        for (int64_t step = 0; step < steps; ++step) {
            const double value = present[step] ? values[step] : 0, before = sums[start + step];
            const double sum = before + value, added = sum - before;
            errors[start + step] += (before - (sum - added)) + (value - added);
            sums[start + step] = sum;
            found[start + step] |= present[step];
        }
    }
    for (int64_t cell = 0; cell < groups * steps; ++cell)
        if (std::isfinite(errors[cell])) sums[cell] += errors[cell];
}

inline char* write_seconds(char* at, int64_t time_ms) {
    if (time_ms < 0) *at++ = '-', time_ms = -time_ms;
    at = std::to_chars(at, at + 20, time_ms / 1000).ptr;
    if (int rest = int(time_ms % 1000)) {
        *at++ = '.';
        for (int unit = 100; rest; rest %= unit, unit /= 10) *at++ = char('0' + rest / unit);
    }
    return at;
}

inline char* write_value(char* at, double value) {
    if (std::isfinite(value)) {
        const double size = std::fabs(value);
        if (size < 1e15 && size >= 1 && value == double(int64_t(value)))
            return std::to_chars(at, at + 20, int64_t(value)).ptr;
        if (size < 1e15 || size >= 1e21) {
            const bool is_plain = size == 0 || (size >= 1e-6 && size < 1e21);
            const auto format = is_plain ? std::chars_format::fixed : std::chars_format::scientific;
            return std::to_chars(at, at + 40, value, format).ptr;
        }
    }
    // The fixed format would print all digits of a large number instead of the fewest.
    json_rows::Output text;
    if (std::isfinite(value)) json_rows::write_float(text, value);
    else text += std::isnan(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
    return std::copy_n(text.data(), text.size(), at);
}

constexpr int64_t MAX_POINT_BYTES = 80;

// Writes points as `[1.5,"2"],[3,"4"]`, and returns the end of the output.
inline char* write_points(char* at, const int64_t* time_ms, const double* values, int64_t count) {
    for (int64_t row = 0; row < count; ++row) {
        if (row) *at++ = ',';
        *at++ = '[';
        at = write_seconds(at, time_ms[row]);
        *at++ = ',', *at++ = '"';
        at = write_value(at, values[row]);
        *at++ = '"', *at++ = ']';
    }
    return at;
}

}  // namespace promql
