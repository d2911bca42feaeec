// Keeps a table with a key from showing a stale row when the Kafka record that should have replaced the row is refused.
// This file handles topics that are read directly from Kafka (*in place*), and not copied into the log.

extension SourceDecoder {
    /// Deletes the row that a refused record was meant to replace, in a Kafka topic that is read in place. Returns
    /// whether it could.
    ///
    /// A copy of a topic has a tombstone before such a record. In place, no record can be added. So the tombstone is
    /// the record itself if its key's columns can be read, and else the key that the topic's reader has given the
    /// record.
    func deleteRow(
        ofRefused value: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer, at index: Int, _ parser: any RecordParser
    ) -> Bool {
        guard schema.rules.removesOutdatedRows, !schema.primaryKey.isEmpty, schema.connector == "kafka",
            schema.isExternal
        else { return false }
        for tombstone in [value, key] where !tombstone.isEmpty && tombstone.first != 0 {
            guard parser.add(tombstone, readable: tombstone.count, isTombstone: true) == nil else { continue }
            numbers.append(Int32(index))
            tombstones.append(true)
            return true
        }
        return false
    }
}
