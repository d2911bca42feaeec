package import Dataflow
internal import Log
internal import Reading

// Asks the external system of a source or a sink (its "other side") questions without running the connector: whether it
// answers, which columns it has, and whether they fit. `CHECK CONNECTOR` uses the answers, and so does a table that is
// created without columns.

/// What `CHECK CONNECTOR` has found.
package struct CheckResult: Sendable {
    package var missing: [String] = []
    package var notes: [String] = []
    /// The columns that were found for a source that was checked without any.
    package var columns: FoundColumns?
    /// The first rows as JSON objects, and why records were refused.
    package var rows: [String] = []
    package var refused: [String] = []
}

extension ConnectorRegistry {
    /// A check shows `shownMax` records, and reads `samplesMax` to find columns.
    private static let (shownMax, samplesMax): (Int, Int) = (3, 200)
    private static let timeout: Duration = .seconds(25)

    private func look(
        at subject: Probe.Subject, _ connector: String, _ given: [String: String], samplesMax: Int = 0,
        forRetention: Bool = false, positions: [String: [UInt8]]? = nil
    ) async throws(ConnectorError) -> Findings {
        guard let kind: any ConnectorKind = kind(named: connector), let known = description(of: connector) else {
            throw ConnectorError("the connector \"\(connector)\" is not known")
        }
        let (options, format): (OptionValues, any RecordFormat)
        switch subject {
        case .source(let table):
            (options, format) = (
                OptionValues(table.name, given, known.source?.allOptions ?? []), formats.format(of: table)
            )
        case .sink(let sink):
            options = OptionValues(sink.name, given, known.sink?.options ?? [])
            format = given["format"].flatMap { formats[$0] } ?? JSONRecordFormat()
        case .connection: (options, format) = (OptionValues(connector, given, known.connection), JSONRecordFormat())
        }
        var own = Probe(subject, options: options, format: format, samplesMax: samplesMax)
        own.positions = positions
        let probe: Probe = own
        let result: Result<Findings, ConnectorError>? = await withTaskGroup(of: Result<Findings, ConnectorError>.self) {
            group in
            group.addTask {
                do throws(ConnectorError) {
                    return .success(
                        try await DedicatedThread().run { () async throws(ConnectorError) in
                            guard forRetention else { return try await kind.probe(probe) }
                            var findings: Findings = Findings()
                            findings.upstreamRetention = try await (kind as? any RetentionReportingConnector)?
                                .upstreamRetention(probe)
                            return findings
                        })
                } catch { return .failure(error) }
            }
            group.addTask {
                do throws(ConnectorError) { try await ConnectorError.sleep(for: Self.timeout) } catch {
                    return .failure(error)
                }
                return .failure(ConnectorError("the other side has not answered within \(Self.timeout)"))
            }
            defer { group.cancelAll() }
            return await group.next()
        }
        return try (result ?? .failure(.cancelled)).get()
    }

    /// Asks how long the external system keeps records while a table's source is not reading them.
    package func upstreamRetention(of table: TableSchema) async -> UpstreamRetention {
        do throws(ConnectorError) {
            return try await look(at: .source(table), table.connector, table.options, forRetention: true)
                .upstreamRetention
                ?? UpstreamRetention("the other side", "The connector cannot tell for how long it keeps records.")
        } catch {
            return UpstreamRetention("the other side", "It cannot be asked for its limits: \(error.message).")
        }
    }

    /// Finds the columns for a table that declares none: from the source's schema, the format's schema, or sample
    /// records.
    package func columns(for draft: TableSchema) async throws(ConnectorError) -> FoundColumns {
        let findings: Findings = try await look(
            at: .source(draft), draft.connector, draft.options, samplesMax: Self.samplesMax)
        guard let found: FoundColumns = try await columns(for: draft, in: findings) else {
            throw ConnectorError(findings.missing.first ?? Self.untold(draft, findings))
        }
        return found
    }

    /// Returns what the external system lacks for a table, such as a column or a right.
    ///
    /// - Throws: if the system cannot be asked.
    package func missing(for table: TableSchema) async throws(ConnectorError) -> [String] {
        do {
            return try await look(at: .source(table), table.connector, table.options).missing
        } catch {
            guard error.isMissing else { throw error }
            return [error.message]
        }
    }

    /// Compares a source's columns with its external system's current schema. Returns nil if that system has no schema.
    package func compare(_ table: TableSchema, positions: [String: [UInt8]]) async throws(ConnectorError) -> Findings? {
        var findings = Findings()
        if tellsChanges(table) {
            do { return try await look(at: .source(table), table.connector, table.options, positions: positions) } catch
            {
                guard error.isMissing else { throw error }
                findings.missing = [error.message]
                return findings
            }
        }
        guard table.options["schema_registry"] != nil, let format = formats.format(of: table) as? any DescribedFormat
        else { return nil }
        findings.changes = try await format.changes(of: table)
        return findings
    }

    /// The reasons why a sink's columns do not fit its target. Only targets that are tables can have any.
    package func schemaMismatches(of sink: SinkDefinition) async throws(ConnectorError) -> [String] {
        let hasTables: Bool =
            description(of: sink.connector)?.connection.contains { $0.name == "follow_columns" } == true
        guard hasTables || sink.connector == "iceberg" else { return [] }
        return try await look(at: .sink(sink), sink.connector, sink.options, positions: [:]).schemaMismatches
    }

    /// Why a source could not go on at its option `start`. nil if it could.
    package func startProblem(of table: TableSchema) async throws(ConnectorError) -> String? {
        try await look(at: .source(table), table.connector, table.options).startProblem
    }

    /// Fails unless the other side answers.
    package func tryConnection(_ connector: String, _ options: [String: String]) async throws(ConnectorError) {
        _ = try await look(at: .connection, connector, options)
    }

    private static func untold(_ draft: TableSchema, _ findings: Findings) -> String {
        findings.samples.isEmpty && findings.beginning == nil
            ? "it has no schema, and no records that could be looked at"
            : "its records do not show them in the format \"\(draft.formatName)\""
    }

    private func columns(for draft: TableSchema, in findings: Findings) async throws(ConnectorError) -> FoundColumns? {
        var found: FoundColumns? = findings.columns
        if found == nil, let format = formats.format(of: draft) as? any DescribedFormat {
            found = try await format.columns(of: draft, in: findings)
        }
        if found == nil, ["json", "csv", "raw"].contains(draft.formatName) {
            let text: [UInt8] = findings.beginning ?? findings.samples.flatMap { $0 + [0x0A] }
            let options: [String: String] = draft.options.merging(["format": draft.formatName]) { $1 }
            found = text.withUnsafeBytes {
                InputDescription(
                    $0, isWhole: findings.beginning == nil || text.count < InputLayout.sampleBytes, options: options)
            }.map { FoundColumns($0.schema.columns) }
        }
        guard var found, !found.columns.isEmpty else { return nil }
        let names: [String] = found.columns.map(\.name)
        found.columns += findings.given.filter { !names.contains($0.name) }
        return found
    }

    /// Tries a connection, a sink or a source. Its options include those of its connection.
    package func check(_ subject: Probe.Subject, _ connector: String, _ options: [String: String]) async -> CheckResult
    {
        var result: CheckResult = CheckResult()
        do throws(ConnectorError) {
            var findings: Findings = try await look(at: subject, connector, options, samplesMax: Self.samplesMax)
            (result.missing, result.notes) = (
                findings.missing, findings.notes + [shortcomings(of: connector)].compactMap { $0 }
            )
            guard case .source(var table) = subject else { return result }
            if table.columns.isEmpty {
                result.columns = description(of: connector)?.source?.columns.map { FoundColumns($0(options).columns) }
                if result.columns == nil { result.columns = try await columns(for: table, in: findings) }
                guard let found: FoundColumns = result.columns else {
                    if findings.missing.isEmpty {
                        result.notes.append("no columns are known: \(Self.untold(table, findings))")
                    }
                    return result
                }
                table.columns = found.columns
                table.primaryKey = found.key.compactMap { name in found.columns.firstIndex { $0.name == name } }
                if findings.samples.isEmpty || !findings.given.isEmpty {
                    findings = try await look(at: .source(table), connector, options, samplesMax: Self.shownMax)
                }
            }
            if let notice: String = description(of: connector)?.source?.notice?(table) { result.notes.append(notice) }
            let samples: [[UInt8]] = Array(findings.samples.prefix(Self.shownMax))
            let records: RecordSet =
                if let found: RecordSet = findings.records { found } else {
                    try await RecordSet(fetchingFor: samples, as: formats.format(of: table), for: table)
                }
            Self.show(records, of: table, in: &result)
        } catch {
            result.missing.append(error.message)
        }
        return result
    }

    private static func show(_ records: RecordSet, of table: TableSchema, in result: inout CheckResult) {
        let timeless: TableSchema = table.timeless
        let batch: SourceBatch? = records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes in
                guard let base: UnsafeRawPointer = lengths.baseAddress, records.count > 0 else { return nil }
                return SourceDecoder(schema: timeless, partition: 0).decode(
                    RawRecords(
                        bytes: bytes.baseAddress ?? base, lengths: base, count: min(records.count, shownMax),
                        firstOffset: 0, appendTime: WallClock.microseconds))
            }
        }
        guard let batch else { return }
        for row in 0..<batch.rows.count {
            var bytes: [UInt8] = []
            JSONFormat.appendRow(
                table.columns.map(\.name), Array(batch.rows.columns.prefix(table.columns.count)), row: row, to: &bytes)
            result.rows.append(String(decoding: bytes, as: UTF8.self))
        }
        for row in 0..<batch.dead.count {
            var bytes: [UInt8] = []
            JSONFormat.appendRow(["message", "record"], Array(batch.dead.columns[5...6]), row: row, to: &bytes)
            result.refused.append(String(decoding: bytes, as: UTF8.self))
        }
    }
}
