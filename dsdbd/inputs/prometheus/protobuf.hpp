// Reads and writes the protobuf wire format.

#pragma once

#include <cstdint>
#include <cstring>
#include <string_view>

namespace remote_write {

using std::string_view;

enum Kind { VARINT = 0, FIXED64 = 1, BYTES = 2, FIXED32 = 5 };

struct Field {
    uint32_t number;
    uint32_t kind;
    uint64_t word;
    string_view bytes;
    const char* begin;
};

// Iterates over the fields of a protobuf message.
class Message {
public:
    explicit Message(string_view text) : at_(text.data()), end_(text.data() + text.size()) {}

    // Reads the next field. Returns false at the end, or if the message is invalid or uses the obsolete group type.
    [[gnu::always_inline]] bool next(Field& field) {
        field.begin = at_;
        if (at_ == end_) return false;
        uint64_t head;
        if (!read_varint(head) || at_ - field.begin > 5 || head >> 32 || head < 8) return fail();
        field.number = uint32_t(head >> 3);
        field.kind = uint32_t(head & 7);
        if (field.kind == VARINT) return read_varint(field.word) || fail();
        if (field.kind == BYTES) {
            const char* size = at_;
            if (!read_varint(field.word) || at_ - size > 5) return fail();
        } else if (field.kind == FIXED64 || field.kind == FIXED32) {
            field.word = field.kind == FIXED64 ? 8 : 4;
        } else {
            return fail();
        }
        if (field.word > size_t(end_ - at_)) return fail();
        field.bytes = string_view(at_, field.word);
        at_ += field.word;
        return true;
    }

    [[gnu::always_inline]] bool read_varint(uint64_t& word) {
        if (at_ < end_ && !(*at_ & 0x80)) {
            word = uint64_t(*at_++);
            return true;
        }
        word = 0;
        for (int shift = 0; shift < 70 && at_ < end_; shift += 7) {
            const uint64_t byte = static_cast<unsigned char>(*at_++);
            word |= (byte & 0x7F) << shift;
            if (byte < 0x80) return true;
        }
        return false;
    }

    bool is_finished() const { return at_ == end_; }
    bool is_broken() const { return is_broken_; }
    const char* at() const { return at_; }

private:
    const char *at_, *end_;
    bool is_broken_ = false;

    bool fail() {
        is_broken_ = true;
        return false;
    }
};

// Reads a message of 32-bit integers into an array that is indexed by field number. Returns false if it is invalid.
template <size_t N>
[[gnu::always_inline]] inline bool read_integers(string_view text, uint32_t (&values)[N]) {
    Message message(text);
    Field field;
    while (message.next(field))
        if (field.number < N && field.kind == VARINT) values[field.number] = uint32_t(field.word);
    return !message.is_broken();
}

inline int64_t signed_of(uint64_t zigzag) { return int64_t(zigzag >> 1) ^ -int64_t(zigzag & 1); }

inline double double_at(const void* bytes) {
    double value;
    std::memcpy(&value, bytes, sizeof(value));
    return value;
}

inline size_t varint_size(uint64_t word) { return word < 0x80 ? 1 : (70 - __builtin_clzll(word)) / 7; }

// The following functions write to a buffer that is large enough, and return the end of what they have written.
inline char* put_varint(char* out, uint64_t word) {
    for (; word >= 0x80; word >>= 7) *out++ = char(word | 0x80);
    *out++ = char(word);
    return out;
}

inline char* put_raw(char* out, string_view bytes) {
    if (!bytes.empty()) std::memcpy(out, bytes.data(), bytes.size());
    return out + bytes.size();
}

inline char* put_bytes(char* out, uint32_t number, string_view bytes) {
    return put_raw(put_varint(put_varint(out, number << 3 | BYTES), bytes.size()), bytes);
}

}  // namespace remote_write
