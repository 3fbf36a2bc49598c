// Extracts the columns and the positions of their chunks from a Parquet footer. The IDs are those of parquet.thrift.

#pragma once

#include <string>
#include <vector>

#include "thrift.hpp"

namespace dsdb_parquet {

struct Leaf {
    std::string name;
    int64_t type = -1, repetition = -1, children = 0;
};

class Footer {
public:
    std::vector<Leaf> columns;
    std::vector<int64_t> rows;    // by row group
    std::vector<int64_t> chunks;  // the offset and the size of each column in each row group
    std::string value;            // of the requested key

    bool parse(const uint8_t* data, int64_t size, std::string key) {
        in = {data, data + size};
        try {
            in.fields(STRUCT, [&](uint64_t id, int kind) {
                if (id == 2) schema(kind);
                else if (id == 4) in.elements(kind, [&](int own) { row_group(own); });
                else if (id == 5) in.elements(kind, [&](int own) { key_value(own, key); });
                return id == 2 || id == 4 || id == 5;
            });
            return !in.left() && !columns.empty() && !value.empty();
        } catch (const Unsupported&) {
            return false;
        }
    }

private:
    static constexpr int64_t ZSTD = 6;
    Cursor in;

    void schema(int list) {
        require(columns.empty() && rows.empty());
        in.elements(list, [&](int element) {
            Leaf& leaf = columns.emplace_back();
            in.fields(element, [&](uint64_t id, int kind) {
                if (id == 1) leaf.type = in.integer(kind);
                else if (id == 3) leaf.repetition = in.integer(kind);
                else if (id == 4) leaf.name = in.binary(kind);
                else if (id == 5) leaf.children = in.integer(kind);
                else return false;
                return true;
            });
        });
        require(!columns.empty() && columns[0].children == int64_t(columns.size()) - 1);
        columns.erase(columns.begin());
        for (const Leaf& leaf : columns) require(!leaf.children && (leaf.repetition == 0 || leaf.repetition == 1));
    }

    void row_group(int element) {
        int64_t count = -1, values = -1;
        size_t column = 0;
        in.fields(element, [&](uint64_t id, int kind) {
            if (id == 3) count = in.integer(kind);
            if (id != 1) return id == 3;
            in.elements(kind, [&](int own) {
                require(column < columns.size());
                const int64_t found = chunk(own, columns[column]);
                require(!column++ || found == values);
                values = found;
            });
            return true;
        });
        require(column == columns.size() && count == values && count > 0 && count <= INT32_MAX);
        rows.push_back(count);
    }

    // Records the position of a column chunk, and returns the number of its values.
    int64_t chunk(int element, const Leaf& leaf) {
        int64_t type = -1, codec = -1, values = -1, size = 0, data = 0, dictionary = 0;
        in.fields(element, [&](uint64_t outer, int about) {
            if (outer != 3) return false;
            in.fields(about, [&](uint64_t id, int kind) {
                if (id == 1) type = in.integer(kind);
                else if (id == 4) codec = in.integer(kind);
                else if (id == 5) values = in.integer(kind);
                else if (id == 7) size = in.integer(kind);
                else if (id == 9) data = in.integer(kind);
                else if (id == 11) dictionary = in.integer(kind);
                else return false;
                return true;
            });
            return true;
        });
        require(type == leaf.type && codec == ZSTD);
        chunks.insert(chunks.end(), {dictionary > 0 ? dictionary : data, size});
        return values;
    }

    void key_value(int element, const std::string& wanted) {
        std::string_view key, text;
        in.fields(element, [&](uint64_t id, int kind) {
            if (id == 1 || id == 2) (id == 1 ? key : text) = in.binary(kind);
            return id == 1 || id == 2;
        });
        if (key == wanted) value = text;
    }
};

}  // namespace dsdb_parquet
