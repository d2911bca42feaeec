package import Dataflow
package import Reading

/// Assembles one file or request body that a sink writes, from rows that are already formatted. A format may need more
/// than the rows: a header at the start, or a `packer` that wraps the rows into blocks and ends the file. The sink's
/// target calls ``add(_:_:)`` for each group of rows and then ``finish()``, and writes the bytes that each call
/// returns. So it need not hold the whole file in memory.
package struct SinkFile {
    package private(set) var header: [UInt8]
    let packer: (any RowPacker)?
    /// How many rows it has so far.
    package private(set) var count: Int = 0

    init(header: [UInt8], packer: (any RowPacker)?) { (self.header, self.packer) = (header, packer) }

    /// Adds the rows, or those with these numbers.
    package mutating func add(_ rows: SinkRows, _ range: Range<Int>? = nil) throws(ConnectorError) -> [UInt8] {
        var bytes: [UInt8] = exchange(&header, with: [])
        let added: Int = rows.append(range, to: &bytes)
        count += added
        guard let packer, added > 0 else { return bytes }
        do { return try packer.pack(bytes, count: added) } catch { throw ConnectorError(error.message) }
    }

    package mutating func finish() throws(ConnectorError) -> [UInt8] {
        do { return try packer?.finish() ?? exchange(&header, with: []) } catch { throw ConnectorError(error.message) }
    }
}

/// A format that has work to do for a sink before it can write, such as registering a schema.
package protocol PreparedFormat: RecordFormat {
    /// Returns a target for the sink that does the format's preparation before it writes.
    ///
    /// - Parameter target: makes the connector's own target, given the format that this target must write in.
    func prepared(for sink: SinkDefinition, _ target: (any RecordFormat) throws(OptionError) -> any SinkTarget)
        throws(OptionError) -> any SinkTarget
}
