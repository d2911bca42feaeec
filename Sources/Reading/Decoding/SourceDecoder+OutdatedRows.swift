// Keeps a table with a key from showing a stale row when the Kafka record that should have replaced the row is refused.
// This file handles topics that are read directly from Kafka (*in place*), and not copied into the log.

extension SourceDecoder {
    /// Deletes the row that a refused record was meant to replace, in a Kafka topic that is read in place. Returns
    /// whether it could.
    ///
    /// When a topic is copied into the log, a deletion (a tombstone) is added before such a record. Nothing can be
    /// added to a topic that is read in place. So the refused record itself serves as the tombstone if its key's
    /// columns can be read. Otherwise the key that the topic's reader has given the record does.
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
