#include "parquet.h"

#include <arrow/api.h>
#include <arrow/extension/json.h>
#include <arrow/extension/uuid.h>
#include <arrow/io/api.h>
#include <arrow/ipc/api.h>
#include <arrow/util/float16.h>
#include <cstring>
#include <fcntl.h>
#include <parquet/arrow/reader.h>
#include <parquet/arrow/writer.h>

#include "json_text.h"

using namespace arrow;

namespace {

// A few bytes of a file can ask for any amount of memory.
constexpr int64_t memory_max = int64_t(1) << 30;
constexpr size_t lines_bytes = 1 << 20, row_bytes_max = 64 << 20;

void check(const Status &status) {
    if (!status.ok()) throw std::runtime_error(status.message());
}

template <class Value> Value take(Result<Value> result) {
    check(result.status());
    return std::move(result).ValueUnsafe();
}

template <class Work> const char *attempt(std::string &failure, Work work) {
    try {
        work();
        return nullptr;
    } catch (const std::exception &error) {
        return (failure = error.what()).c_str();
    }
}

template <class Kind, class Value> const Kind &as(const Value &value) { return static_cast<const Kind &>(value); }

bool is_uuid(const DataType &type) { return type.id() == Type::EXTENSION && as<ExtensionType>(type).extension_name() == "arrow.uuid"; }

std::string sql_type(const DataType &type) {
    switch (type.id()) {
    case Type::BOOL: return "boolean";
    case Type::INT8: case Type::UINT8: case Type::INT16: return "smallint";
    case Type::UINT16: case Type::INT32: return "integer";
    case Type::UINT32: case Type::INT64: return "bigint";
    case Type::UINT64: case Type::DECIMAL32: case Type::DECIMAL64: case Type::DECIMAL128: case Type::DECIMAL256: return "numeric";
    case Type::HALF_FLOAT: case Type::FLOAT: return "real";
    case Type::DOUBLE: return "double precision";
    case Type::NA: case Type::STRING: case Type::LARGE_STRING: case Type::STRING_VIEW: return "text";
    case Type::BINARY: case Type::LARGE_BINARY: case Type::BINARY_VIEW: case Type::FIXED_SIZE_BINARY: return "bytea";
    case Type::DATE32: case Type::DATE64: return "date";
    case Type::TIME32: case Type::TIME64: return "time without time zone";
    case Type::DURATION: return "interval";
    case Type::TIMESTAMP: return as<TimestampType>(type).timezone().empty() ? "timestamp without time zone" : "timestamp with time zone";
    case Type::DICTIONARY: return sql_type(*as<DictionaryType>(type).value_type());
    case Type::EXTENSION:
        if (as<ExtensionType>(type).extension_name() == "arrow.json") return "jsonb";
        return is_uuid(type) ? "uuid" : sql_type(*as<ExtensionType>(type).storage_type());
    case Type::LIST: case Type::LARGE_LIST: case Type::FIXED_SIZE_LIST: {
        const std::string element = sql_type(*type.field(0)->type());
        return element == "jsonb" || element.ends_with("[]") ? "jsonb" : element + "[]";
    }
    default: return "jsonb";
    }
}

// Seconds, and the rest in microseconds.
std::pair<int64_t, int64_t> split(int64_t value, TimeUnit::type unit) {
    switch (unit) {
    case TimeUnit::SECOND: return {value, 0};
    case TimeUnit::MILLI: return {value / 1000, value % 1000 * 1000};
    case TimeUnit::MICRO: return {value / 1000000, value % 1000000};
    default: return {value / 1000000000, (value % 1000000000 + (value < 0 ? -500 : 500)) / 1000};
    }
}

void length_of_time(std::string &out, int64_t value, TimeUnit::type unit) {
    const auto [seconds, rest] = split(value, unit);
    if (seconds > 9000000000000 || seconds < -9000000000000) throw std::range_error("a duration is out of range");
    json_text::clock(out += '"', seconds * 1000000 + rest);
    out += '"';
}

void value(std::string &out, const Array &array, int64_t row);

template <class List> void list(std::string &out, const Array &array, int64_t row) {
    const List &lists = as<List>(array);
    out += '[';
    for (int64_t index = 0; index < lists.value_length(row); index++) value(index ? out += ',' : out, *lists.values(), lists.value_offset(row) + index);
    out += ']';
}

void map(std::string &out, const MapArray &maps, int64_t row) {
    out += '{';
    for (int64_t index = 0; index < maps.value_length(row); index++) {
        std::string key;
        value(key, *maps.keys(), maps.value_offset(row) + index);
        if (index) out += ',';
        key[0] == '"' ? void(out += key) : json_text::string(out, key);
        value(out += ':', *maps.items(), maps.value_offset(row) + index);
    }
    out += '}';
}

void object(std::string &out, const FieldVector &fields, const ArrayVector &columns, int64_t row) {
    out += '{';
    for (size_t place = 0; place < fields.size(); place++) {
        json_text::string(place ? out += ',' : out, fields[place]->name());
        value(out += ':', *columns[place], row);
    }
    out += '}';
}

void value(std::string &out, const Array &array, int64_t row) {
    if (out.size() > row_bytes_max) throw std::length_error("a row has more than 64 MiB");
    if (array.IsNull(row)) return void(out += "null");
    const DataType &type = *array.type();
    switch (type.id()) {
    case Type::BOOL: return void(out += as<BooleanArray>(array).Value(row) ? "true" : "false");
    case Type::INT8: return json_text::number(out, as<Int8Array>(array).Value(row));
    case Type::INT16: return json_text::number(out, as<Int16Array>(array).Value(row));
    case Type::INT32: return json_text::number(out, as<Int32Array>(array).Value(row));
    case Type::INT64: return json_text::number(out, as<Int64Array>(array).Value(row));
    case Type::UINT8: return json_text::number(out, as<UInt8Array>(array).Value(row));
    case Type::UINT16: return json_text::number(out, as<UInt16Array>(array).Value(row));
    case Type::UINT32: return json_text::number(out, as<UInt32Array>(array).Value(row));
    case Type::UINT64: return json_text::number(out, as<UInt64Array>(array).Value(row));
    case Type::HALF_FLOAT: return json_text::number(out, util::Float16::FromBits(as<HalfFloatArray>(array).Value(row)).ToFloat());
    case Type::FLOAT: return json_text::number(out, as<FloatArray>(array).Value(row));
    case Type::DOUBLE: return json_text::number(out, as<DoubleArray>(array).Value(row));
    case Type::DECIMAL32: return void(out += as<Decimal32Array>(array).FormatValue(row));
    case Type::DECIMAL64: return void(out += as<Decimal64Array>(array).FormatValue(row));
    case Type::DECIMAL128: return void(out += as<Decimal128Array>(array).FormatValue(row));
    case Type::DECIMAL256: return void(out += as<Decimal256Array>(array).FormatValue(row));
    case Type::STRING: return json_text::string(out, as<StringArray>(array).GetView(row));
    case Type::LARGE_STRING: return json_text::string(out, as<LargeStringArray>(array).GetView(row));
    case Type::STRING_VIEW: return json_text::string(out, as<StringViewArray>(array).GetView(row));
    case Type::BINARY: return json_text::bytes(out, as<BinaryArray>(array).GetView(row));
    case Type::LARGE_BINARY: return json_text::bytes(out, as<LargeBinaryArray>(array).GetView(row));
    case Type::BINARY_VIEW: return json_text::bytes(out, as<BinaryViewArray>(array).GetView(row));
    case Type::FIXED_SIZE_BINARY: return json_text::bytes(out, as<FixedSizeBinaryArray>(array).GetView(row));
    case Type::DATE64: return json_text::moment(out, as<Date64Array>(array).Value(row) / 1000, 0, false, false);
    case Type::DATE32: {
        const int32_t days = as<Date32Array>(array).Value(row);
        if (days == INT32_MAX || days == INT32_MIN) return void(out += days > 0 ? "\"infinity\"" : "\"-infinity\"");
        return json_text::moment(out, days * int64_t(86400), 0, false, false);
    }
    case Type::TIME32: return length_of_time(out, as<Time32Array>(array).Value(row), as<TimeType>(type).unit());
    case Type::TIME64: return length_of_time(out, as<Time64Array>(array).Value(row), as<TimeType>(type).unit());
    case Type::DURATION: return length_of_time(out, as<DurationArray>(array).Value(row), as<DurationType>(type).unit());
    case Type::TIMESTAMP: {
        const int64_t stored = as<TimestampArray>(array).Value(row);
        const auto [seconds, rest] = split(stored, as<TimestampType>(type).unit());
        // Only the extremes stand for infinity. Another such number is probably in the wrong unit, and no column of times takes this text.
        if (json_text::is_beyond_years(seconds) && stored != INT64_MAX && stored > -INT64_MAX) {
            return json_text::string(out, std::to_string(stored) + " as " + type.ToString());
        }
        return json_text::moment(out, seconds, rest, true, !as<TimestampType>(type).timezone().empty());
    }
    case Type::LIST: return list<ListArray>(out, array, row);
    case Type::LARGE_LIST: return list<LargeListArray>(out, array, row);
    case Type::FIXED_SIZE_LIST: return list<FixedSizeListArray>(out, array, row);
    case Type::MAP: return map(out, as<MapArray>(array), row);
    case Type::STRUCT: return object(out, type.fields(), as<StructArray>(array).fields(), row);
    case Type::DICTIONARY: return value(out, *as<DictionaryArray>(array).dictionary(), as<DictionaryArray>(array).GetValueIndex(row));
    case Type::EXTENSION: {
        const Array &stored = *as<ExtensionArray>(array).storage();
        if (!is_uuid(type)) return value(out, stored, row);
        const size_t start = (out += '"').size();
        json_text::hexadecimal(out, as<FixedSizeBinaryArray>(stored).GetView(row));
        for (const size_t place : {20, 16, 12, 8}) out.insert(start + place, 1, '-');
        return void(out += '"');
    }
    default: throw std::runtime_error("values of type " + type.ToString() + " cannot be read");
    }
}

// Keeps a file's bytes until they are taken.
struct Pipe : io::OutputStream {
    std::string bytes;
    int64_t position = 0;

    Status Close() override { return Status::OK(); }
    bool closed() const override { return false; }
    Result<int64_t> Tell() const override { return position; }
    Status Write(const void *more, int64_t count) override {
        bytes.append(static_cast<const char *>(more), count);
        position += count;
        return Status::OK();
    }
};

std::shared_ptr<DataType> arrow_type(char kind, int precision, int scale) {
    switch (kind) {
    case 'b': return boolean();
    case 'h': return int16();
    case 'i': return int32();
    case 'l': return int64();
    case 'f': return float32();
    case 'd': return float64();
    case 'y': return binary();
    case 'n': return decimal128(precision, scale);
    case 'D': return date32();
    case 't': return time64(TimeUnit::MICRO);
    case 'I': return duration(TimeUnit::MICRO);
    case 'T': return timestamp(TimeUnit::MICRO);
    case 'Z': return timestamp(TimeUnit::MICRO, "UTC");
    default: return utf8();
    }
}

template <class Value> Value load(const char *bytes) {
    Value value;
    std::memcpy(static_cast<void *>(&value), bytes, sizeof value);
    return value;
}

template <class Builder> Status fixed(ArrayBuilder &builder, const char *bytes) {
    return static_cast<Builder &>(builder).Append(load<typename Builder::value_type>(bytes));
}

// Appends the value at `next`, and moves on.
Status append(ArrayBuilder &builder, const DataType &type, const char *&next) {
    const int32_t length = load<int32_t>(next);
    const char *bytes = next += sizeof length;
    if (length < 0) return builder.AppendNull();
    if (type.id() == Type::LIST) {
        auto &lists = static_cast<ListBuilder &>(builder);
        check(lists.Append());
        for (int32_t index = 0; index < length; index++) check(append(*lists.value_builder(), *type.field(0)->type(), next));
        return Status::OK();
    }
    next += length;
    switch (type.id()) {
    case Type::BOOL: return static_cast<BooleanBuilder &>(builder).Append(*bytes != 0);
    case Type::INT32: return fixed<Int32Builder>(builder, bytes);
    case Type::INT64: return fixed<Int64Builder>(builder, bytes);
    case Type::FLOAT: return fixed<FloatBuilder>(builder, bytes);
    case Type::DOUBLE: return fixed<DoubleBuilder>(builder, bytes);
    case Type::DATE32: return fixed<Date32Builder>(builder, bytes);
    case Type::TIME64: return fixed<Time64Builder>(builder, bytes);
    case Type::TIMESTAMP: return fixed<TimestampBuilder>(builder, bytes);
    case Type::DECIMAL128: return static_cast<Decimal128Builder &>(builder).Append(load<Decimal128>(bytes));
    default: return static_cast<BinaryBuilder &>(builder).Append(bytes, length);
    }
}

}  // namespace

struct dp_parquet_reader {
    CappedMemoryPool memory{system_memory_pool(), memory_max};
    std::unique_ptr<parquet::arrow::FileReader> file;
    std::shared_ptr<io::BufferReader> stream;
    std::shared_ptr<RecordBatchReader> batches;
    std::shared_ptr<RecordBatch> batch;
    // What the columns are called in rows. Empty for their own names.
    FieldVector names;
    int64_t row = 0;
    std::string out, failure;

    void open(std::shared_ptr<io::RandomAccessFile> input) {
        parquet::ReaderProperties pages(&memory);
        pages.enable_buffered_stream();
        pages.set_buffer_size(256 << 10);
        pages.set_page_checksum_verification(true);
        parquet::ArrowReaderProperties rows;
        rows.set_pre_buffer(false);
        rows.set_batch_size(4096);
        rows.set_arrow_extensions_enabled(true);
        // In nanoseconds, Spark's timestamps end in the year 2262.
        rows.set_coerce_int96_timestamp_unit(TimeUnit::MICRO);
        parquet::arrow::FileReaderBuilder builder;
        check(builder.Open(std::move(input), pages));
        file = take(builder.memory_pool(&memory)->properties(rows)->Build());
        batches = take(file->GetRecordBatchReader());
        out = "[";
        for (const auto &field : batches->schema()->fields()) {
            json_text::string(out += out.size() > 1 ? ",[" : "[", field->name());
            json_text::string(out += ',', sql_type(*field->type()));
            out += ']';
        }
        out += ']';
    }

    void read() {
        out.clear();
        while (out.size() < lines_bytes) {
            if (batch && row < batch->num_rows()) {
                object(out, names.empty() ? batch->schema()->fields() : names, batch->columns(), row++);
                out += '\n';
                continue;
            }
            row = 0;
            check(batches->ReadNext(&batch));
            if (!batch && stream && take(stream->Tell()) < take(stream->GetSize())) throw std::runtime_error("more bytes follow its end");
            if (!batch) return;
            // A stream has the writer's own offsets and indexes, which may point anywhere.
            check(stream ? batch->ValidateFull() : batch->Validate());
        }
    }
};

struct dp_parquet_writer {
    FieldVector fields;
    std::string kinds, out, failure;
    std::shared_ptr<Pipe> pipe = std::make_shared<Pipe>();
    std::unique_ptr<parquet::arrow::FileWriter> file;
    std::shared_ptr<ipc::RecordBatchWriter> stream;

    void write(const char *next, size_t count) {
        std::vector<std::unique_ptr<ArrayBuilder>> builders;
        for (const auto &field : fields) builders.push_back(take(MakeBuilder(field->type(), system_memory_pool())));
        for (size_t row = 0; row < count; row++) {
            for (size_t place = 0; place < fields.size(); place++) check(append(*builders[place], *fields[place]->type(), next));
        }
        ArrayVector columns;
        FieldVector written;
        for (size_t place = 0; place < fields.size(); place++) {
            std::shared_ptr<Array> column = take(builders[place]->Finish());
            if (kinds[place] == 'j' && column->type_id() == Type::STRING) column = ExtensionType::WrapArray(extension::json(), column);
            written.push_back(fields[place]->WithType(column->type()));
            columns.push_back(column);
        }
        const auto table = Table::Make(schema(written), columns, count);
        if (!file) {
            const auto pages = parquet::WriterProperties::Builder().memory_pool(system_memory_pool())->compression(Compression::SNAPPY)->build();
            file = take(parquet::arrow::FileWriter::Open(*table->schema(), system_memory_pool(), pipe, pages));
        }
        if (count) check(file->WriteTable(*table, count));
    }

    dp_parquet_bytes drain() {
        out = std::exchange(pipe->bytes, "");
        return {out.data(), out.size()};
    }
};

extern "C" __attribute__((visibility("default"))) const dp_parquet dp_parquet_1;

const dp_parquet dp_parquet_1 = {
    .new_reader = [] { return new dp_parquet_reader; },
    .open =
        [](dp_parquet_reader *reader, int descriptor, dp_parquet_bytes memory, dp_parquet_bytes *columns) {
            return attempt(reader->failure, [&] {
                if (descriptor < 0) {
                    reader->open(std::make_shared<io::BufferReader>(std::make_shared<Buffer>(std::string_view(memory.bytes, memory.count))));
                } else {
                    reader->open(take(io::ReadableFile::Open(fcntl(descriptor, F_DUPFD_CLOEXEC, 0), &reader->memory)));
                }
                *columns = {reader->out.data(), reader->out.size()};
            });
        },
    .read =
        [](dp_parquet_reader *reader, dp_parquet_bytes *lines) {
            return attempt(reader->failure, [&] {
                reader->read();
                *lines = {reader->out.data(), reader->out.size()};
            });
        },
    .free_reader = [](dp_parquet_reader *reader) { delete reader; },
    .new_writer = [] { return new dp_parquet_writer; },
    .add_column =
        [](dp_parquet_writer *writer, const char *name, char kind, int is_list, int precision, int scale) {
            const auto type = arrow_type(kind, precision, scale);
            writer->fields.push_back(field(name, is_list ? arrow::list(type) : type));
            writer->kinds += kind;
        },
    .write =
        [](dp_parquet_writer *writer, dp_parquet_bytes rows, size_t count, dp_parquet_bytes *file) {
            return attempt(writer->failure, [&] {
                writer->write(rows.bytes, count);
                *file = writer->drain();
            });
        },
    .finish =
        [](dp_parquet_writer *writer, dp_parquet_bytes *file) {
            return attempt(writer->failure, [&] {
                writer->write(nullptr, 0);
                check(writer->file->Close());
                *file = writer->drain();
            });
        },
    .free_writer = [](dp_parquet_writer *writer) { delete writer; },
};

#include "column_files.h"
