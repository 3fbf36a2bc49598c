// Decodes the values of a decompressed Parquet page. T is uint32_t or uint64_t, and floats are treated as their bits.
// Each value is multiplied by `factor`, which converts timestamps without another pass.

#pragma once

#include <algorithm>
#include <cstring>
#include <vector>

#include "thrift.hpp"

namespace dsdb_parquet {

template <class T>
inline T load(const uint8_t* from) {
    T value;
    std::memcpy(&value, from, sizeof(T));
    return value;
}

// Calls emit(index, value) for `count` values of `width` bits, and advances by the size of `stored` values.
template <class Emit>
inline void unpack(Cursor& in, unsigned width, uint64_t stored, uint64_t count, Emit emit) {
    const uint8_t* data = in.take(stored * width / 8);
    const uint64_t mask = width < 64 ? (uint64_t(1) << width) - 1 : ~uint64_t(0);
    if (width <= 56 && in.left() >= 8) {
        for (uint64_t at = 0, bit = 0; at < count; ++at, bit += width) {
            emit(at, load<uint64_t>(data + bit / 8) >> bit % 8 & mask);
        }
        return;
    }
    for (uint64_t at = 0, bit = 0; at < count; ++at, bit += width) {
        uint8_t bytes[9] = {};
        std::memcpy(bytes, data + bit / 8, (bit % 8 + width + 7) / 8);
        emit(at, (load<uint64_t>(bytes) >> bit % 8 | uint64_t(bytes[8]) << 1 << (63 - bit % 8)) & mask);
    }
}

// Decodes the mix of repeated and bit-packed runs that stores dictionary indexes and definition levels.
template <class T, class Convert>
inline void hybrid(Cursor in, unsigned width, uint64_t count, T* out, Convert convert) {
    require(width <= 32);
    while (count) {
        const uint64_t head = in.varint(), stored = (head >> 1) * (head & 1 ? 8 : 1), used = std::min(stored, count);
        require(head <= UINT32_MAX && stored);
        if (head & 1) {
            unpack(in, width, stored, used, [&](uint64_t at, uint64_t value) { out[at] = convert(value); });
        } else {
            uint64_t value = 0;
            std::memcpy(&value, in.take((width + 7) / 8), (width + 7) / 8);
            std::fill_n(out, used, convert(value));
        }
        out += used;
        count -= used;
    }
}

template <class T>
inline void scale(T* values, uint64_t count, T factor) {
    if (factor == 1) return;
    for (uint64_t at = 0; at < count; ++at) values[at] *= factor;
}

template <class T>
inline void plain(Cursor in, uint64_t count, T factor, T* out) {
    require(in.left() == count * sizeof(T));
    if (count) std::memcpy(out, in.at, in.left());
    scale(out, count, factor);
}

template <class T>
inline void byte_stream_split(Cursor in, uint64_t count, T factor, T* out) {
    require(in.left() == count * sizeof(T));
    const uint8_t* __restrict from = in.at;
    uint8_t* __restrict to = reinterpret_cast<uint8_t*>(out);
    for (uint64_t at = 0; at < count; ++at) {
        for (uint64_t byte = 0; byte < sizeof(T); ++byte) to[at * sizeof(T) + byte] = from[byte * count + at];
    }
    scale(out, count, factor);
}

template <class T>
inline void from_dictionary(Cursor in, uint64_t count, const std::vector<T>& dictionary, T* out) {
    const T* const entries = dictionary.data();
    const uint64_t size = dictionary.size();
    const unsigned width = *in.take(1);
    hybrid(in, width, count, out, [=](uint64_t index) {
        require(index < size);
        return entries[index];
    });
}

template <class T>
inline void delta(Cursor in, uint64_t count, T factor, T* out) {
    const uint64_t block = in.varint(), miniblocks = in.varint();
    require(block && block <= 65536 && block % 128 == 0 && miniblocks && block % miniblocks == 0);
    const uint64_t stored = block / miniblocks;
    require(stored % 32 == 0 && in.varint() == count);
    T value = T(in.zigzag()) * factor;
    *out++ = value;
    --count;
    while (count) {
        const T least = T(in.zigzag()) * factor;
        const uint8_t* widths = in.take(miniblocks);
        for (uint64_t miniblock = 0; miniblock < miniblocks && count; ++miniblock) {
            const uint64_t used = std::min(stored, count);
            const unsigned width = widths[miniblock];
            require(width <= 8 * sizeof(T));
            if (width) {
                unpack(in, width, stored, used, [&](uint64_t at, uint64_t step) {
                    out[at] = value += least + T(step) * factor;
                });
            } else {
                for (uint64_t at = 0; at < used; ++at) out[at] = value += least;
            }
            out += used;
            count -= used;
        }
    }
    require(!in.left());
}

}  // namespace dsdb_parquet
