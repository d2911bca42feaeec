internal import Actors
internal import Dataflow
internal import Lake

extension IcebergConnector: ComparingConnector {
    func counterpart(of table: FedTable, columns: Int, positions: [String: [UInt8]]) throws(ConnectorError)
        -> any Counterpart
    {
        let access = IcebergAccess(options: table.context.options, reach: reach, folders: folders)
        return try OptionError.final { () throws(OptionError) in try IcebergSource(table, access) }.counterpart(
            columns: columns, positions: positions)
    }

    func counterpart(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry) -> any Counterpart
    {
        let access = IcebergAccess(options: options, reach: reach, folders: folders)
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
        side.mend = { _, _ throws(ConnectorError) in
            throw ConnectorError("single rows of an Iceberg table are not repaired; \(remedy)")
        }
        return side
    }
}
