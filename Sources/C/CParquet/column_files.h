// Implements columns.h. It is a part of parquet.cpp, because Arrow's headers take long to compile.
#pragma once
#include "columns.h"

#include <parquet/arrow/schema.h>
#include <parquet/file_reader.h>

struct dp_footer {
    std::shared_ptr<parquet::FileMetaData> metadata;
    int64_t size;
    // Parquet's columns for each field.
    std::vector<std::vector<int>> leaves;
    std::string outline;
};

struct dp_array {
    CappedMemoryPool memory{system_memory_pool(), memory_max};
    std::shared_ptr<Array> array;
};

namespace {

thread_local std::string last_failure;
const std::string note_key = "dataprism";

std::shared_ptr<Buffer> borrowed(const void *bytes, int64_t count) {
    return bytes ? std::make_shared<Buffer>(static_cast<const uint8_t *>(bytes), count) : nullptr;
}

// A file of which only some pieces are at hand.
struct Pieces : io::RandomAccessFile {
    std::vector<dp_piece> pieces;
    int64_t size;

    Pieces(std::vector<dp_piece> pieces, int64_t size) : pieces(std::move(pieces)), size(size) {}
    Status Close() override { return Status::OK(); }
    bool closed() const override { return false; }
    Result<int64_t> GetSize() override { return size; }
    Result<int64_t> Tell() const override { return position; }
    Status Seek(int64_t to) override { return position = to, Status::OK(); }
    Result<std::shared_ptr<Buffer>> Read(int64_t count) override {
        for (const auto &[offset, bytes] : pieces) {
            if (count < 0 || position < offset || count > offset + int64_t(bytes.count) - position) continue;
            return borrowed(bytes.bytes + (std::exchange(position, position + count) - offset), count);
        }
        return Status::IOError("a column is not where the footer says");
    }
    Result<int64_t> Read(int64_t count, void *out) override {
        ARROW_ASSIGN_OR_RAISE(const auto bytes, Read(count));
        return std::memcpy(out, bytes->data(), count), count;
    }

private:
    int64_t position = 0;
};

std::unique_ptr<parquet::arrow::FileReader> reader_of(const dp_footer &footer, std::vector<dp_piece> pieces, MemoryPool *memory, bool has_extensions) {
    parquet::ReaderProperties pages(memory);
    pages.set_page_checksum_verification(true);
    parquet::ArrowReaderProperties rows;
    rows.set_pre_buffer(false);
    rows.set_batch_size(4096);
    rows.set_arrow_extensions_enabled(has_extensions);
    rows.set_coerce_int96_timestamp_unit(TimeUnit::MICRO);
    parquet::arrow::FileReaderBuilder builder;
    check(builder.Open(std::make_shared<Pieces>(std::move(pieces), footer.size), pages, footer.metadata));
    return take(builder.memory_pool(memory)->properties(rows)->Build());
}

void outline(std::string &out, const FieldVector &fields, int depth) {
    if (depth > 100) throw std::range_error("a column is nested more than 100 levels deep");
    out += ",\"fields\":[";
    for (const auto &own : fields) {
        json_text::string(out += out.back() == '[' ? "{\"name\":" : ",{\"name\":", own->name());
        out += ",\"id\":" + (own->metadata() ? own->metadata()->Get("PARQUET:field_id").ValueOr("-1") : "-1");
        json_text::string(out += ",\"type\":", sql_type(*own->type()));
        outline(out, own->type()->fields(), depth + 1);
        out += '}';
    }
    out += ']';
}

std::unique_ptr<dp_footer> open_footer(dp_piece tail) {
    auto footer = std::make_unique<dp_footer>();
    footer->size = tail.offset + tail.bytes.count;
    footer->metadata = parquet::ReadMetaData(std::make_shared<io::BufferReader>(borrowed(tail.bytes.bytes, tail.bytes.count)));
    const auto notes = std::const_pointer_cast<KeyValueMetadata>(footer->metadata->key_value_metadata());
    // It would bring back the writer's layout in memory, such as 64-bit offsets.
    if (notes && notes->Contains("ARROW:schema")) check(notes->Delete("ARROW:schema"));
    const auto &columns = *footer->metadata->schema();
    const auto &root = *columns.group_node();
    footer->leaves.resize(root.field_count());
    for (int leaf = 0; leaf < columns.num_columns(); leaf++) footer->leaves.at(root.FieldIndex(*columns.GetColumnRoot(leaf))).push_back(leaf);
    std::string &out = footer->outline;
    json_text::string(out = "{\"note\":", notes ? notes->Get(note_key).ValueOr("") : "");
    std::shared_ptr<Schema> fields;
    parquet::ArrowReaderProperties rows;
    rows.set_arrow_extensions_enabled(true);
    check(parquet::arrow::FromParquetSchema(&columns, rows, &fields));
    outline(out, fields->fields(), 0);
    out += ",\"groups\":[";
    for (int number = 0; number < footer->metadata->num_row_groups(); number++) {
        const auto group = footer->metadata->RowGroup(number);
        if (group->num_rows() < 0 || group->num_rows() > INT32_MAX) throw std::range_error("a row group has an impossible number of rows");
        out += (number ? ",{\"rows\":" : "{\"rows\":") + std::to_string(group->num_rows()) + ",\"chunks\":[";
        for (const auto &leaves : footer->leaves) {
            int64_t first = footer->size, end = 0;
            for (const int leaf : leaves) {
                const auto chunk = group->ColumnChunk(leaf);
                int64_t start = chunk->data_page_offset();
                if (chunk->has_dictionary_page() && chunk->dictionary_page_offset() > 0) start = std::min(start, chunk->dictionary_page_offset());
                if (start < 0 || chunk->total_compressed_size() > footer->size - start) throw std::range_error("a column lies outside the file");
                first = std::min(first, start);
                end = std::max(end, start + chunk->total_compressed_size());
            }
            out += (out.back() == '[' ? "[" : ",[") + std::to_string(first) + "," + std::to_string(std::max(first, end)) + "]";
        }
        out += "]}";
    }
    out += "]}";
    return footer;
}

dp_values values_of(const ArrayData &whole, dp_type_of_field field) {
    const auto address = [](const ArrayData &data, size_t place) -> const uint8_t * {
        return place < data.buffers.size() && data.buffers[place] && (place || data.GetNullCount()) ? data.buffers[place]->data() : nullptr;
    };
    const bool is_list = whole.type->id() == Type::LIST;
    const ArrayData &data = is_list ? *whole.child_data[0] : whole;
    const auto wanted = field.kind == 'u' ? fixed_size_binary(16) : arrow_type(field.kind, field.precision, field.scale);
    const Type::type found = data.type->id();
    const bool is_narrow = (field.kind == 'l' && found == Type::INT32) || (field.kind == 'd' && found == Type::FLOAT);
    const bool is_decimal = field.kind == 'n' && found == Type::DECIMAL128 && as<DecimalType>(*data.type).scale() == field.scale;
    if (is_list != (field.element_id != 0) || whole.offset || data.offset || !(is_narrow || is_decimal || data.type->Equals(wanted))) {
        throw std::runtime_error("a column has the type " + whole.type->ToString() + ", not " + wanted->ToString());
    }
    return {size_t(data.length), address(data, 0), address(data, 1), address(data, 2), size_t(whole.length), address(whole, 0),
            is_list ? whole.GetValues<int32_t>(1) : nullptr, is_narrow};
}

std::shared_ptr<Array> array_of(const std::shared_ptr<DataType> &whole, const dp_values &given) {
    const auto &type = given.list_offsets ? whole->field(0)->type() : whole;
    const int64_t count = given.count, rows = given.rows;
    BufferVector buffers{borrowed(given.valid, (count + 7) / 8), borrowed(given.values, given.bytes ? 4 * count + 4 : (count * type->bit_width() + 7) / 8)};
    if (given.bytes) buffers.push_back(borrowed(given.bytes, static_cast<const int32_t *>(given.values)[count]));
    const auto values = ArrayData::Make(type, count, buffers);
    if (!given.list_offsets) return MakeArray(values);
    return MakeArray(ArrayData::Make(whole, rows, {borrowed(given.lists_valid, (rows + 7) / 8), borrowed(given.list_offsets, 4 * rows + 4)}, {values}));
}

// Does a writer's work, and gives what that has added to the file.
template <class Work> const char *adding(dp_parquet_writer &writer, dp_piece *chunk, Work work) {
    return attempt(last_failure, [&] {
        if (!writer.file) {
            parquet::WriterProperties::Builder pages;
            pages.memory_pool(system_memory_pool())->compression(Compression::ZSTD)->compression_level(1)->enable_page_checksum();
            // A column with many values soon gives up its dictionary. Iceberg demands integers for short decimals.
            pages.dictionary_pagesize_limit(16 << 10)->enable_store_decimal_as_integer()->disable_write_page_index();
            for (size_t place = 0; place < writer.fields.size(); place++) {
                if (writer.kinds[place] == 'j') pages.disable_dictionary(writer.fields[place]->name())->disable_statistics(writer.fields[place]->name());
            }
            writer.file = take(parquet::arrow::FileWriter::Open(*schema(writer.fields), system_memory_pool(), writer.pipe, pages.build()));
        }
        const int64_t start = writer.pipe->position;
        work();
        *chunk = {start, {writer.pipe->bytes.data() + start, size_t(writer.pipe->position - start)}};
    });
}

}  // namespace

extern "C" __attribute__((visibility("default"))) const dp_columns dp_columns_2;

const dp_columns dp_columns_2 = {
    .add_field =
        [](dp_parquet_writer *writer, const char *name, dp_type_of_field own) {
            const auto numbered = [](int id) { return key_value_metadata({"PARQUET:field_id"}, {std::to_string(id)}); };
            auto type = own.kind == 'u' ? extension::uuid() : arrow_type(own.kind, own.precision, own.scale);
            if (own.element_id) type = arrow::list(field("element", type, true, numbered(own.element_id)));
            writer->fields.push_back(field(name, type, !own.is_required, numbered(own.id)));
            writer->kinds += own.kind;
        },
    .write_column =
        [](dp_parquet_writer *writer, int column, dp_values values, dp_piece *chunk) {
            return adding(*writer, chunk, [&] {
                if (column == 0) check(writer->file->NewRowGroup());
                check(writer->file->WriteColumnChunk(*array_of(writer->fields.at(column)->type(), values)));
            });
        },
    .write_aside =
        [](dp_parquet_writer *writer, dp_parquet_bytes bytes, dp_piece *chunk) {
            return adding(*writer, chunk, [&] { check(writer->pipe->Write(bytes.bytes, bytes.count)); });
        },
    .finish =
        [](dp_parquet_writer *writer, const char *note, dp_parquet_bytes *file) {
            dp_piece footer;
            return adding(*writer, &footer, [&] {
                if (*note) check(writer->file->AddKeyValueMetadata(key_value_metadata({note_key}, {note})));
                check(writer->file->Close());
                *file = {writer->pipe->bytes.data(), writer->pipe->bytes.size()};
            });
        },
    .open =
        [](dp_piece tail, dp_footer **footer, dp_parquet_bytes *outline) {
            return attempt(last_failure, [&] {
                *footer = open_footer(tail).release();
                *outline = {(*footer)->outline.data(), (*footer)->outline.size()};
            });
        },
    .free_footer = [](dp_footer *footer) { delete footer; },
    .read_column =
        [](const dp_footer *footer, int group, int column, dp_type_of_field field, dp_piece chunk, dp_array **array, dp_values *values) {
            return attempt(last_failure, [&] {
                auto made = std::make_unique<dp_array>();
                std::shared_ptr<ChunkedArray> parts;
                check(reader_of(*footer, {chunk}, &made->memory, false)->RowGroup(group)->Column(column)->Read(&parts));
                made->array = parts->num_chunks() == 1 ? parts->chunk(0) : take(Concatenate(parts->chunks(), &made->memory));
                check(made->array->Validate());
                *values = values_of(*made->array->data(), field);
                *array = made.release();
            });
        },
    .free_array = [](dp_array *array) { delete array; },
    .open_rows =
        [](dp_parquet_reader *reader, const dp_footer *footer, int group, size_t count, const int *columns, const char *names, const dp_piece *chunks) {
            return attempt(last_failure, [&] {
                std::vector<int> leaves;
                for (size_t place = 0; place < count; place++, names += std::strlen(names) + 1) {
                    for (const int leaf : footer->leaves.at(columns[place])) leaves.push_back(leaf);
                    reader->names.push_back(field(names, null()));
                }
                reader->file = reader_of(*footer, {chunks, chunks + count}, &reader->memory, true);
                reader->batches = take(reader->file->GetRecordBatchReader({group}, leaves));
            });
        },
    .add_stream_field =
        [](dp_parquet_writer *writer, const char *name, dp_type_of_field own, const char *sql_type) {
            writer->fields.push_back(field(name, arrow_type(own.kind, own.precision, own.scale), true, key_value_metadata({"sql_type"}, {sql_type})));
        },
    .write_stream =
        [](dp_parquet_writer *writer, const dp_values *values, int64_t count, dp_parquet_bytes *stream) {
            return attempt(last_failure, [&] {
                const auto all = schema(writer->fields);
                auto options = ipc::IpcWriteOptions::Defaults();
                options.memory_pool = system_memory_pool();
                if (!writer->stream) writer->stream = take(ipc::MakeStreamWriter(writer->pipe, all, options));
                ArrayVector columns;
                for (int place = 0; count >= 0 && place < all->num_fields(); place++) columns.push_back(array_of(all->field(place)->type(), values[place]));
                check(count < 0 ? writer->stream->Close() : writer->stream->WriteRecordBatch(*RecordBatch::Make(all, count, columns)));
                *stream = writer->drain();
            });
        },
    .open_stream =
        [](dp_parquet_reader *reader, dp_parquet_bytes stream) {
            return attempt(last_failure, [&] {
                auto options = ipc::IpcReadOptions::Defaults();
                options.memory_pool = &reader->memory;
                options.use_threads = false;
                reader->stream = std::make_shared<io::BufferReader>(std::make_shared<Buffer>(std::string_view(stream.bytes, stream.count)));
                reader->batches = take(ipc::RecordBatchStreamReader::Open(reader->stream, options));
            });
        },
};
