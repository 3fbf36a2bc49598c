// The Holt-Winters parameter search. It performs the same operations in the same order as holt_winters.py and
// nelder_mead.py, because the search amplifies rounding differences. The compiler must not fuse operations
// (-ffp-contract=off).
#pragma once

#include <algorithm>
#include <cmath>
#include <limits>
#include <vector>

namespace forecast {

using Point = std::vector<double>;
constexpr double INFINITE = std::numeric_limits<double>::infinity();
constexpr size_t PARAMETERS_WITHOUT_SEASON = 6;

// The observed values, with NaN for unknown values.
class Series {
 public:
  Series(const double* values, size_t count) : values_(values, values + count), powers_(count), sums_(count) {}

  // Returns the sum of squared errors of a fit. Clamps the parameters and updates the seasonal factors in place.
  double error(Point& parameters) {
    for (size_t place = 0; place < 4; ++place) {
      if (parameters[place] > 1) parameters[place] = 1;
      else if (parameters[place] < 0) parameters[place] = 0;
    }
    sum_damping(parameters[3]);
    double total = parameters.size() > PARAMETERS_WITHOUT_SEASON ? with_season(parameters) : without_season(parameters);
    return std::isnan(total) ? INFINITE : total;
  }

 private:
  // Fills sums_ with phi, phi + phi, phi + phi + phi² and so on. Powers are computed by repeated squaring.
  void sum_damping(double phi) {
    size_t count = values_.size() - 1;
    powers_[0] = 1;
    double base = phi;
    for (size_t size = 1; size < count; size *= 2, base *= base)
      for (size_t place = size; place < std::min(2 * size, count); ++place) powers_[place] = powers_[place - size] * base;
    sums_[0] = phi;
    for (size_t place = 1; place < count; ++place) sums_[place] = sums_[place - 1] + powers_[place];
  }

  double first_error() const {
    double error = values_[0] - values_[0];
    return std::isnan(values_[0]) ? 0 : error * error;
  }

  double without_season(const Point& parameters) const {
    double alpha = parameters[0], beta = parameters[1], phi = parameters[3], level = parameters[4], trend = parameters[5];
    double keep = 1 - alpha, fade = (1 - beta) * phi, fit = values_[0], total = first_error();
    for (size_t step = 1; step < values_.size(); ++step) {
      double next = alpha * fit + keep * (level + phi * trend);
      trend = beta * (next - level) + fade * trend;
      level = next;
      fit = level + sums_[step - 1] * trend;
      if (double value = values_[step]; !std::isnan(value)) total += (fit - value) * (fit - value);
    }
    return total;
  }

  double with_season(Point& parameters) const {
    double alpha = parameters[0], beta = parameters[1], gamma = parameters[2], phi = parameters[3];
    double level = parameters[4], trend = parameters[5];
    double keep = 1 - alpha, fade = (1 - beta) * phi, keep_factor = 1 - gamma, fit = values_[0], total = first_error();
    double* factors = parameters.data() + PARAMETERS_WITHOUT_SEASON;
    size_t season = parameters.size() - PARAMETERS_WITHOUT_SEASON;
    for (size_t step = 1, place = 0, shown = 1 % season; step < values_.size(); ++step) {
      double old = factors[place], base = level + phi * trend;
      double next = alpha * (fit / old) + keep * base;
      trend = beta * (next - level) + fade * trend;
      double factor = gamma * (fit / base) + keep_factor * old;
      fit = (next + sums_[step - 1] * trend) * factors[shown];
      level = next;
      factors[place] = factor;
      if (double value = values_[step]; !std::isnan(value)) total += (fit - value) * (fit - value);
      place = (place + 2) % season;
      shown = (shown + 3) % season;
    }
    return total;
  }

  std::vector<double> values_, powers_, sums_;
};

// A Nelder-Mead simplex search from one starting point.
class Simplex {
 public:
  Simplex(Series& series, const Point& start) : series_(series), size_(start.size()), corners_(size_ + 1, start) {
    double root = std::sqrt(size_ + 1.0);
    double near = (root - 1 + size_) / (size_ * std::sqrt(2.0)), far = (root - 1) / (size_ * std::sqrt(2.0));
    for (size_t corner = 1; corner <= size_; ++corner)
      for (size_t place = 0; place < size_; ++place)
        corners_[corner][place] = (corner - 1 == place ? near : far) + start[place];
    for (Point& corner : corners_) values_.push_back(series_.error(corner));
  }

  // Performs one step, and returns true if the values at the vertices have converged.
  bool step(double epsilon) {
    move_worst();
    double mean = 0, spread = 0;
    for (double value : values_) mean += value;
    mean /= size_ + 1;
    for (double value : values_) spread += (value - mean) * (value - mean) / size_;
    return std::sqrt(spread) < epsilon;
  }

  // Returns the best vertex and its re-evaluated value. The evaluation may modify the vertex.
  std::pair<double, Point> best() {
    Point corner = corners_[least()];
    Point found = corner;
    return {series_.error(corner), found};
  }

 private:
  size_t least() const { return std::min_element(values_.begin(), values_.end()) - values_.begin(); }

  void replace(size_t corner, const Point& point, double value) {
    corners_[corner] = point;
    values_[corner] = value;
  }

  void move_worst() {
    size_t low = least(), worst = std::max_element(values_.begin(), values_.end()) - values_.begin(), second = low;
    double best_value = values_[low], worst_value = values_[worst], second_value = -INFINITE;
    for (size_t corner = 0; corner <= size_; ++corner)
      if (values_[corner] < worst_value && values_[corner] > second_value) second_value = values_[second = corner];
    Point middle(size_), reflected(size_), moved(size_);
    for (size_t place = 0; place < size_; ++place) {
      for (size_t corner = 0; corner <= size_; ++corner)
        if (corner != worst) middle[place] += corners_[corner][place];
      middle[place] /= size_;
      reflected[place] = middle[place] + (middle[place] - corners_[worst][place]);
    }
    double value = series_.error(reflected);
    if (best_value <= value && value < values_[second]) replace(worst, reflected, value);
    if (value < best_value) {
      for (size_t place = 0; place < size_; ++place)
        moved[place] = middle[place] + 2.0 * (reflected[place] - middle[place]);
      double further = series_.error(moved);
      if (further < value) replace(worst, moved, further);
      else replace(worst, reflected, value);
    }
    // If all vertices have equal values, the second-worst vertex is also the worst and has already moved.
    if (value < values_[second]) return;
    bool outside = value < values_[worst];
    for (size_t place = 0; place < size_; ++place)
      moved[place] = outside ? middle[place] + 0.5 * (reflected[place] - middle[place])
                             : middle[place] - 0.5 * (middle[place] - corners_[worst][place]);
    double contracted = series_.error(moved);
    if (contracted < values_[worst]) replace(worst, moved, contracted);
    else shrink(low, worst, second);
  }

  // Moves all vertices halfway toward the best vertex, and re-evaluates only the two worst.
  void shrink(size_t low, size_t worst, size_t second) {
    const Point best = corners_[low];
    for (size_t corner = 0; corner <= size_; ++corner)
      if (corner != low)
        for (size_t place = 0; place < size_; ++place)
          corners_[corner][place] = best[place] + (corners_[corner][place] - best[place]) / 2.0;
    values_[worst] = series_.error(corners_[worst]);
    values_[second] = series_.error(corners_[second]);
  }

  Series& series_;
  size_t size_;
  std::vector<Point> corners_;
  std::vector<double> values_;
};

}  // namespace forecast
