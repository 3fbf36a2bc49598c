// Writes the parsed rows into arrays: either one table of samples, or the columns of each measurement.

#pragma once

#include "body_reader.hpp"

namespace line_protocol {

// Each array has one entry per value. `key_of` receives the series index, `field_of` the index of the field in the
// result, and `begins` whether the value starts a row.
inline std::vector<Field*> write_samples(
    const BodyReader& reader, int32_t* key_of, int32_t* field_of, int64_t* times, bool* begins
) {
    std::vector<Field*> fields;
    for (Field* const field : reader.part_fields) {
        if (field->place >= 0) continue;
        field->place = int32_t(fields.size());
        fields.push_back(field);
    }
    for (const Row& row : reader.rows) {
        Field* const* const own = &reader.part_fields[row.part->fields];
        for (size_t place = 0; place < row.part->width; place++) {
            *key_of++ = row.series->number;
            *field_of++ = own[place]->place;
            *times++ = row.time_ns;
            *begins++ = place == 0;
        }
    }
    return fields;
}

// A table with all rows of a measurement, or with the rows of one part if the whole table would be mostly empty.
//
// The table's words start at `first_word`: the row numbers within the measurement, the timestamps, and then one column
// per field. `values` holds the number of values in each column.
struct Table {
    Measurement* measurement;
    bool is_whole;
    size_t rows = 0, first_word = 0, first_row = 0;
    std::vector<Field*> fields = {};
    std::vector<size_t> values = {};
};

// Groups the parts into tables by the rule of `row_parts.points_of`.
class Tables {
public:
    std::vector<Table> tables;
    size_t words = 0;
    bool has_gaps = false;

    Tables(const BodyReader& reader, size_t max_cells_per_value)
        : reader_(reader), table_of_(reader.parts.size()), column_of_(reader.part_fields.size()) {
        std::vector<std::vector<const Part*>> parts(reader.measurements.size());
        for (const Part& part : reader.parts) parts[part.measurement->place].push_back(&part);
        for (const auto& own : parts) {
            Table whole = table_of(own.data(), own.size(), true);
            size_t values = 0;
            for (const size_t count : whole.values) values += count;
            if (whole.rows * whole.fields.size() <= max_cells_per_value * values) {
                has_gaps |= values < whole.rows * whole.fields.size();
                add(std::move(whole));
            } else {
                for (const Part* const& part : own) add(table_of(&part, 1, false));
            }
        }
    }

    // `columns` has `words` entries, and `series` one for each row: the index of its series in the measurement.
    // If `has_gaps`, `valid` also has `words` entries, and both it and `columns` must be filled with zeros.
    void write(int64_t* columns, int32_t* series, bool* valid) const {
        std::vector<size_t> next(tables.size());
        std::vector<int64_t> numbers(reader_.measurements.size());
        const uint64_t* word = reader_.words.data();
        for (const Row& row : reader_.rows) {
            const Part& part = *row.part;
            const Table& table = tables[table_of_[part.number]];
            const size_t index = next[table_of_[part.number]]++, first = table.first_word + index, rows = table.rows;
            const uint32_t* const column = &column_of_[part.fields];
            series[table.first_row + index] = row.series->place;
            columns[first] = numbers[part.measurement->place]++;
            columns[first + rows] = row.time_ns;
            for (size_t at = 0, width = part.width; at < width; at++) {
                const size_t cell = first + (2 + column[at]) * rows;
                columns[cell] = int64_t(*word++);
                if (has_gaps) valid[cell] = true;
            }
        }
    }

private:
    Table table_of(const Part* const* parts, size_t count, bool is_whole) {
        Table table{parts[0]->measurement, is_whole};
        for (; count--; parts++) {
            const Part& part = **parts;
            table_of_[part.number] = tables.size();
            table.rows += part.rows;
            for (size_t at = part.fields; at < part.fields + part.width; at++) {
                Field* const field = reader_.part_fields[at];
                if (field->place < 0) {
                    field->place = int32_t(table.fields.size());
                    table.fields.push_back(field);
                    table.values.push_back(0);
                }
                column_of_[at] = uint32_t(field->place);
                table.values[field->place] += part.rows;
            }
        }
        for (Field* const field : table.fields) field->place = -1;
        return table;
    }

    void add(Table table) {
        table.first_word = words;
        table.first_row = tables.empty() ? 0 : tables.back().first_row + tables.back().rows;
        words += table.rows * (2 + table.fields.size());
        tables.push_back(std::move(table));
    }

    const BodyReader& reader_;
    // Indexed by part number and by position in `part_fields`, respectively.
    std::vector<size_t> table_of_;
    std::vector<uint32_t> column_of_;
};

}  // namespace line_protocol
