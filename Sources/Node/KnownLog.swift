internal import Commands
internal import Foundation
internal import Log

/// Keeps a node from starting on the wrong log. The log is the durable store of all records. If its volume is not
/// mounted, or a setting names another log, the node would start without its records, and nobody would be told.
///
/// So the data directory remembers its log in the file `log-id`, and each start compares the two. The first line holds
/// the log's identity. The second holds its location (`place`), which is a folder or the word `kafka`. An operator
/// deletes the file to accept the log that is there now.
struct KnownLog {
    private let path: String
    private let known: (id: String, place: String)?

    init(_ directory: DataDirectory) { self.init(directory.path) }

    init(_ directory: String) {
        path = directory + "/log-id"
        let text = FileManager.default.contents(atPath: path).map { String(decoding: $0, as: UTF8.self) } ?? ""
        let lines = text.split(separator: "\n", maxSplits: 1).map(String.init)
        known = lines.first.map { ($0, lines.count > 1 ? lines[1].trimmingCharacters(in: .newlines) : "") }
    }

    /// Throws if the known log has vanished. Call this before the log is opened, because opening would create a new
    /// log.
    func checkThere(_ settings: NodeSettings) throws {
        guard let known, isBound(settings), settings.log.isMissing else { return }
        throw failure(known.id, settings, "there is no log in \(settings.log.place)")
    }

    /// Refuses a log other than the known one. Notes the log if none is known.
    func check(_ log: any StoredLog, _ settings: NodeSettings) async throws {
        let id: String
        let isEmpty: Bool
        do throws(LogError) {
            id = try await log.identity()
            isEmpty = try await log.topics().isEmpty
        } catch {
            // An older log gets its identity when there is space for it.
            if error.code == .diskFull || error.code == .busy { return }
            throw ConfigurationFailure("the log in \(settings.log.place): \(error)")
        }
        if let known, known.id != id, isBound(settings) {
            await log.close()
            throw failure(
                known.id, settings,
                "the log in \(settings.log.place) " + (isEmpty ? "is empty" : "is a different one, \(id)"))
        }
        let place = Self.place(settings.log)
        guard known?.id != id || known?.place != place else { return }
        do {
            try Data("\(id)\n\(place)\n".utf8).write(to: URL(fileURLWithPath: path), options: .atomic)
        } catch {
            throw ConfigurationFailure("\(path) cannot be written: \(error.localizedDescription)")
        }
    }

    /// Forgets the known log if the settings name its location, so that a new log is accepted there.
    func forget(_ settings: NodeSettings) { if isAt(settings) { unlink(path) } }

    /// Whether the data directory has had its log in this place before.
    func isAt(_ settings: NodeSettings) -> Bool { known?.place == Self.place(settings.log) }

    /// Whether the data directory has had a log before, in another place.
    func wasElsewhere(_ settings: NodeSettings) -> Bool { known != nil && !isAt(settings) }

    /// Whether the directory has a copy of this data directory's log, which is still in its former place. A rename or
    /// another mount leaves no second file behind.
    func hasOriginal(besides directory: String) -> Bool {
        guard let known, known.place.hasPrefix("/"), !LogLocation.embedded(directory: known.place).isMissing else {
            return false
        }
        // If the former log lies in this same data directory, the file there has noted the new place by now.
        let former: (id: String, place: String)? = KnownLog(known.place + "/..").known
        return former?.id == known.id && former?.place == known.place
            && EmbeddedLog.original(in: known.place) != EmbeddedLog.original(in: directory)
    }

    /// Whether the data directory is tied to its log. A node of a cluster always is. A single node may get another log
    /// in another place.
    private func isBound(_ settings: NodeSettings) -> Bool {
        settings.cluster != nil || isAt(settings)
    }

    /// The absolute path of an embedded log. For a log in Kafka, it is just `kafka`: the brokers may change, but the
    /// prefix and the identity stay.
    private static func place(_ log: LogLocation) -> String {
        log.directory.map { URL(fileURLWithPath: $0).standardizedFileURL.path } ?? log.scheme
    }

    private func failure(_ id: String, _ settings: NodeSettings, _ found: String) -> ConfigurationFailure {
        let restore =
            settings.log.directory.map {
                ", or restore a backup with: dataprism backup restore BACKUP --log embedded:\($0)"
            }
            ?? ""
        return ConfigurationFailure(
            """
            \(found), but the data directory \(settings.data) belongs to log \(id), so all records would be missing. Put that log back\(restore). \
            If only a snapshot is left, see `dataprism snapshot bootstrap`. To accept the loss, delete \(path)
            """)
    }
}
