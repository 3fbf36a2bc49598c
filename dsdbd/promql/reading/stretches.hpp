// Reduces samples to stretches. `stretches.py` has the NumPy implementation, which is the reference.

#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>

namespace stretches {

// Returns false if two samples of a run are less than `min_ns` apart. Also reports whether any gap exceeds `max_ns`.
inline bool check_gaps(const int64_t* time_ns, const int64_t* starts, int64_t runs, int64_t count, int64_t min_ns,
                       int64_t max_ns, bool* has_long_gap) {
    uint64_t too_short = 0, too_long = 0;
    for (int64_t run = 0; run < runs; ++run) {
        const int64_t stop = run + 1 < runs ? starts[run + 1] : count;
        for (int64_t at = starts[run] + 1; at < stop; ++at) {
            // Sign bits, unlike comparisons of 64-bit integers, can be vectorised for every CPU.
            const uint64_t gap = uint64_t(time_ns[at]) - uint64_t(time_ns[at - 1]);
            too_short |= gap | (gap - uint64_t(min_ns));
            too_long |= uint64_t(max_ns) - gap;
        }
    }
    *has_long_gap = too_long >> 63;
    return !(too_short >> 63);
}

// Computes, for each stretch, the sum of the values that a lower value follows.
inline void before_resets(const double* values, const int64_t* starts, int64_t stretches, int64_t count, double* sums) {
    for (int64_t stretch = 0; stretch < stretches; ++stretch) {
        const int64_t stop = stretch + 1 < stretches ? starts[stretch + 1] : count;
        double sum = 0;
#pragma GCC unroll 8
        for (int64_t at = starts[stretch] + 1; at < stop; ++at) {
            if (__builtin_expect(values[at] < values[at - 1], 0)) sum += values[at - 1];
        }
        sums[stretch] = sum;
    }
}

// Computes the sum of each stretch in two parts. Returns false if a finite stretch has a value above `max_magnitude`.
inline bool sums(const double* values, const int64_t* starts, int64_t stretches, int64_t count, double max_magnitude,
                 double* highs, double* lows) {
    constexpr int LANES = 4;
    for (int64_t stretch = 0; stretch < stretches; ++stretch) {
        const double* const own = values + starts[stretch];
        const int64_t length = (stretch + 1 < stretches ? starts[stretch + 1] : count) - starts[stretch];
        const auto each = [&](auto visit) {
            int64_t at = 0;
            for (; at + LANES <= length; at += LANES) {
                for (int lane = 0; lane < LANES; ++lane) visit(lane, own[at + lane]);
            }
            for (; at < length; ++at) visit(0, own[at]);
        };
        double peaks[LANES] = {}, high[LANES] = {}, low[LANES] = {};
        each([&](int lane, double value) { peaks[lane] = std::max(peaks[lane], std::fabs(value)); });
        const double peak = *std::max_element(peaks, peaks + LANES);
        int exponent = 0;
        if (std::isfinite(peak)) std::frexp(std::min(peak, max_magnitude) * double(length), &exponent);
        const double shift = std::ldexp(4.0, exponent);
        each([&](int lane, double value) {
            const double rounded = (value + shift) - shift;
            high[lane] += rounded;
            low[lane] += value - rounded;
        });
        highs[stretch] = (high[0] + high[1]) + (high[2] + high[3]);
        const bool is_finite = std::isfinite(peak) && !std::isnan(highs[stretch]);
        if (std::isfinite(peak) && peak > max_magnitude) return false;
        lows[stretch] = is_finite ? (low[0] + low[1]) + (low[2] + low[3]) : 0;
    }
    return true;
}

}  // namespace stretches
