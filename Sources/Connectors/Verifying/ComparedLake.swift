internal import Actors
internal import Dataflow
internal import Lake

// The statement `VERIFY` checks that a source's table, or a sink's output, agrees with the outside system. This file
// supplies the outside system's side for Iceberg, by reading the rows of the table's current snapshot. Single rows of
// such a table are not repaired: a sink must write the table anew.

extension IcebergConnector: ComparingConnector {
    func remoteSide(of table: FedTable, columns: Int, positions: [String: [UInt8]]) throws(ConnectorError)
        -> any RemoteSide
    {
        let access = IcebergAccess(options: table.context.options, outbound: outbound, folders: folders)
        return try OptionError.final { () throws(OptionError) in try IcebergSource(table, access) }.remoteSide(
            columns: columns, positions: positions)
    }

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry) -> any RemoteSide {
        let access = IcebergAccess(options: options, outbound: outbound, folders: folders)
        let remedy: String = "ALTER SINK … RESYNC writes the table anew"
        var side = ScannedSide(key: sink.key) { visit async throws(ConnectorError) in
            do {
                let table: IcebergTable = try await access.table()
                let fields: [LakeField] = try IcebergRows(table, of: sink, rowsMax: 0).fields()
                let files: [IcebergFile] = try await table.files(of: table.current)
                guard files.allSatisfy({ $0.content != .equalityDeletes }) else {
                    throw ConnectorError("somebody has deleted rows; \(remedy)")
                }
                for file in files where file.content == .data {
                    try await table.forEachRows(of: file, fields, without: table.deleted(from: [file.path], by: files))
                    { rows in
                        let columns: [Column] = try zip(rows.columns, sink.columns).map {
                            try LakeField.restored($0, as: $1.type, need: .whole)
                        }
                        visit([Delta(columns: columns, count: rows.count)], .init())
                    }
                }
            } catch { throw ConnectorError(ofLake: error) }
        }
        side.applyRepair = { _, _ throws(ConnectorError) in
            throw ConnectorError("single rows of an Iceberg table are not repaired; \(remedy)")
        }
        return side
    }
}
