package import Log
package import Reading

extension RecordSet.Lengths {
    /// Those of the record that a reader has just added, which has so many bytes.
    package init(_ outcome: RecordBuilder.Outcome, bytes: Int) {
        let length = Int32(bytes)
        self.init(key: outcome == .deletion ? length : -1, value: outcome == .value ? length : -1)
    }
}
