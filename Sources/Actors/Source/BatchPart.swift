internal import Log
internal import Reading

/// A range of consecutive records within a batch that was read from the log. A batch may be larger than a worker should
/// decode at once, or may reach beyond the end of the current step. With this type, ``StoredFeed`` decodes a batch in
/// parts without copying it.
struct BatchPart {
    let batch: RecordBatch
    /// The records' indexes in the batch.
    let records: Range<Int>
    /// The position of the first record in the batch's packed bytes.
    let firstByte: Int

    var offsets: Range<Int64> {
        batch.firstOffset + Int64(records.lowerBound)..<batch.firstOffset + Int64(records.upperBound)
    }

    var byteCount: Int {
        batch.records.lengths.withUnsafeBytes { lengths in
            var count: Int = 0
            for index in 2 * records.lowerBound..<2 * records.upperBound {
                count += Int(max(0, lengths.load(fromByteOffset: index * 4, as: Int32.self)))
            }
            return count
        }
    }

    @discardableResult
    func withRecords<Value>(_ body: (RawRecords) -> Value) -> Value {
        batch.records.lengths.withUnsafeBytes { lengths in
            batch.records.bytes.withUnsafeBytes { bytes in
                batch.records.places.withUnsafeBufferPointer { places in
                    guard let sizes: UnsafeRawPointer = lengths.baseAddress else {
                        preconditionFailure("a part has records")
                    }
                    return body(
                        RawRecords(
                            bytes: (bytes.baseAddress ?? sizes) + firstByte, lengths: sizes + 8 * records.lowerBound,
                            places: places.isEmpty ? nil : places.baseAddress.map { $0 + records.lowerBound },
                            count: records.count,
                            firstOffset: offsets.lowerBound, appendTime: batch.appendTime))
                }
            }
        }
    }
}
