// Reads bytes and Thrift's compact protocol, in which Parquet stores its footer and its page headers.

#pragma once

#include <cstdint>
#include <string_view>

namespace dsdb_parquet {

// The input is damaged or uses a feature that DSDB does not write. The caller leaves the file to pyarrow.
struct Unsupported {};

inline void require(bool condition) {
    if (!condition) throw Unsupported();
}

enum Kind { TRUE = 1, FALSE, BYTE, I16, I32, I64, REAL, BINARY, LIST, SET, MAP, STRUCT };

// A position in a buffer. No method reads beyond `end`.
struct Cursor {
    const uint8_t *at, *end;

    uint64_t left() const { return uint64_t(end - at); }

    const uint8_t* take(uint64_t size) {
        require(size <= left());
        at += size;
        return at - size;
    }

    Cursor section(uint64_t size) {
        const uint8_t* first = take(size);
        return {first, at};
    }

    uint64_t varint() {
        uint64_t value = 0;
        for (int shift = 0;; shift += 7) {
            require(shift < 64);
            const uint8_t byte = *take(1);
            value |= uint64_t(byte & 0x7f) << shift;
            if (byte < 0x80) return value;
        }
    }

    int64_t zigzag() {
        const uint64_t value = varint();
        return int64_t((value >> 1) ^ (0 - (value & 1)));
    }

    int64_t integer(int kind) {
        require(kind >= I16 && kind <= I64);
        return zigzag();
    }

    std::string_view binary(int kind) {
        require(kind == BINARY);
        const uint64_t size = varint();
        return {reinterpret_cast<const char*>(take(size)), size_t(size)};
    }

    // Calls read(id, kind) for each field of a struct, and skips the field if the result is false.
    template <class Read>
    void fields(int kind, Read read, int depth = 0) {
        require(kind == STRUCT);
        uint64_t id = 0;
        while (const uint8_t head = *take(1)) {
            id = head >> 4 ? id + (head >> 4) : uint64_t(zigzag());
            if (const int own = head & 0x0f; !read(id, own) && own != TRUE && own != FALSE) skip(own, depth);
        }
    }

    // Calls read(kind) for each element of a list.
    template <class Read>
    void elements(int kind, Read read) {
        require(kind == LIST);
        const uint8_t head = *take(1);
        uint64_t count = head >> 4 == 15 ? varint() : head >> 4;
        while (count--) read(head & 0x0f);
    }

    void skip(int kind, int depth) {
        require(depth < 16);
        if (kind >= TRUE && kind <= BYTE) take(1);
        else if (kind >= I16 && kind <= I64) varint();
        else if (kind == REAL) take(8);
        else if (kind == BINARY) binary(kind);
        else if (kind == LIST) elements(kind, [&](int own) { skip(own, depth + 1); });
        else fields(kind, [](uint64_t, int) { return false; }, depth + 1);
    }
};

}  // namespace dsdb_parquet
