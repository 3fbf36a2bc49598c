// Reads the pages of one numeric column in consecutive row groups. The IDs are those of parquet.thrift.
//
// `read` verifies the pages and joins their zstd frames, the caller decompresses all frames with one call, and `decode`
// converts the result. pyarrow creates a decompressor for each row group, and copies each value several times.

#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "encodings.hpp"

namespace dsdb_parquet {

// The CRC-32 of zlib, computed for sixteen bytes at a time.
class Checksum {
    uint32_t table[16][256];

public:
    Checksum() {
        for (uint32_t byte = 0; byte < 256; ++byte) {
            uint32_t crc = byte;
            for (auto& row : table) {
                for (int bit = 0; bit < 8; ++bit) crc = crc >> 1 ^ (crc & 1 ? 0xedb88320 : 0);
                row[byte] = crc;
            }
        }
    }

    uint32_t of(Cursor in) const {
        uint32_t crc = ~uint32_t(0);
        for (; in.left() >= 16; in.at += 16) {
            uint32_t next = 0;
            for (int at = 4; at < 16; ++at) next ^= table[15 - at][in.at[at]];
            for (int at = 0; at < 4; ++at) next ^= table[15 - at][in.at[at] ^ (crc >> 8 * at & 0xff)];
            crc = next;
        }
        for (; in.left(); ++in.at) crc = crc >> 8 ^ table[0][*in.at ^ (crc & 0xff)];
        return ~crc;
    }
};

class Pages {
public:
    int64_t decompressed_size = 0, rows = 0;

    // Appends to `frames`. `chunks` has the offset, the size and the rows of each chunk. The file must have the given
    // inode and size.
    bool read(const char* path, uint64_t inode, int64_t size, const int64_t* chunks, int64_t count,
              std::vector<uint8_t>& frames) {
        const File file{open(path, O_RDONLY | O_CLOEXEC)};
        struct stat about;
        try {
            require(file.number >= 0 && !fstat(file.number, &about) && about.st_ino == inode && about.st_size == size);
            int64_t total = 0;
            for (const int64_t* chunk = chunks; chunk < chunks + 3 * count; chunk += 3) {
                require(chunk[0] > 0 && chunk[1] > 0 && chunk[1] <= size - total);
                total += chunk[1];
            }
            frames.resize(frames.size() + total);
            uint8_t* to = frames.data() + frames.size() - total;
            for (const int64_t* chunk = chunks; chunk < chunks + 3 * count; chunk += 3) {
                require(pread(file.number, to, chunk[1], chunk[0]) == chunk[1]);
                to = add_chunk(to, chunk[1], chunk[2]);
            }
            frames.resize(to - frames.data());
            return true;
        } catch (const Unsupported&) {
            return false;
        }
    }

    // `values` has `rows` elements of `width` bytes. `valid` is null unless the column is nullable. Nulls become 0.
    bool decode(const uint8_t* data, int width, uint64_t factor, void* values, uint8_t* valid) const {
        try {
            const Cursor in{data, data + decompressed_size};
            if (width == 8) decode_as(in, factor, static_cast<uint64_t*>(values), valid);
            else decode_as(in, uint32_t(factor), static_cast<uint32_t*>(values), valid);
            return true;
        } catch (const Unsupported&) {
            return false;
        }
    }

private:
    enum { DATA_PAGE = 0, DICTIONARY_PAGE = 2 };
    enum { PLAIN = 0, RLE = 3, DELTA = 5, DICTIONARY = 8, SPLIT = 9 };

    struct File {
        int number;
        ~File() {
            if (number >= 0) close(number);
        }
    };

    struct Page {
        int64_t type = -1, size = -1, values = -1, encoding = -1, levels = RLE;
        bool is_first = false;
    };

    std::vector<Page> pages;

    // Verifies a chunk, removes its page headers, and returns the end of the remaining frames.
    uint8_t* add_chunk(uint8_t* to, int64_t size, int64_t expected_rows) {
        static const Checksum checksum;
        Cursor in{to, to + size};
        const int64_t end = rows + expected_rows;
        for (bool is_first = true; in.left(); is_first = false) {
            Page& page = pages.emplace_back();
            int64_t stored_size = -1, crc = INT64_MIN;
            in.fields(STRUCT, [&](uint64_t id, int kind) {
                if (id == 1) page.type = in.integer(kind);
                else if (id == 2) page.size = in.integer(kind);
                else if (id == 3) stored_size = in.integer(kind);
                else if (id == 4) crc = in.integer(kind);
                else if (id == 5 || id == 7) read_details(in, kind, id == 5, page);
                else return false;
                return true;
            });
            const Cursor frame = in.section(stored_size);
            require(crc == int32_t(checksum.of(frame)));
            require(page.type == DATA_PAGE || (page.type == DICTIONARY_PAGE && is_first));
            require(page.values >= 0 && page.values <= end - rows);
            // This bound keeps a damaged length from causing a huge allocation.
            require(page.size >= 0 && page.size <= 9 * page.values + 4096);
            page.is_first = is_first;
            rows += page.type == DATA_PAGE ? page.values : 0;
            decompressed_size += page.size;
            std::memmove(to, frame.at, frame.left());
            to += frame.left();
        }
        require(rows == end);
        return to;
    }

    static void read_details(Cursor& in, int details, bool is_data, Page& page) {
        in.fields(details, [&](uint64_t id, int kind) {
            if (id == 1) page.values = in.integer(kind);
            else if (id == 2) page.encoding = in.integer(kind);
            else if (id == 3 && is_data) page.levels = in.integer(kind);
            else return false;
            return true;
        });
    }

    template <class T>
    void decode_as(Cursor all, T factor, T* out, uint8_t* valid) const {
        std::vector<T> dictionary;
        for (const Page& page : pages) {
            Cursor in = all.section(page.size);
            if (page.is_first) dictionary.resize(page.type == DICTIONARY_PAGE ? page.values : 0);
            if (page.type == DICTIONARY_PAGE) {
                require(page.encoding == PLAIN);
                plain(in, page.values, factor, dictionary.data());
                continue;
            }
            const uint64_t count = valid ? read_levels(in, page, valid) : page.values;
            if (count) {
                if (page.encoding == PLAIN) plain(in, count, factor, out);
                else if (page.encoding == SPLIT) byte_stream_split(in, count, factor, out);
                else if (page.encoding == DELTA) delta(in, count, factor, out);
                else if (page.encoding == DICTIONARY) from_dictionary(in, count, dictionary, out);
                else throw Unsupported();
            }
            for (uint64_t row = page.values, left = count; row > left; --row) {
                out[row - 1] = valid[row - 1] ? out[--left] : 0;
            }
            out += page.values;
            if (valid) valid += page.values;
        }
    }

    // Fills the mask of a page's rows that have a value, and returns their number.
    static uint64_t read_levels(Cursor& in, const Page& page, uint8_t* valid) {
        require(page.levels == RLE);
        const uint32_t size = load<uint32_t>(in.take(4));
        hybrid(in.section(size), 1, page.values, valid, [](uint64_t level) {
            require(level <= 1);
            return uint8_t(level);
        });
        return std::count(valid, valid + page.values, uint8_t(1));
    }
};

}  // namespace dsdb_parquet
