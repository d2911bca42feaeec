internal import Actors
internal import Coordination
internal import Log

/// A snapshot saves the state of all views in files, and the log only lists their names. Backups, restores and
/// `dataprism verify` must know that these files exist and are intact. This type finds the files, reads each one
/// completely to check it, and copies it to a target if there is one. It then says whether a node could start from
/// them.
///
/// Running nodes may delete files meanwhile. So the caller passes the log's current list in several rounds, and each
/// round reads only the new files.
struct SnapshotFiles {
    /// What would happen if a node started on the log and these files.
    struct Findings {
        /// The epoch of the snapshot that the node would restore, or nil if it would replay the log.
        var epoch: Epoch?
        /// Why no node would start.
        var failure: String?
        /// Why a node would start without the rows of some relations.
        var lack: String?
        /// Files that are there, but not as they were written.
        var damages: [String] = []
        var warnings: [String] = []
    }

    private let places: [SnapshotStore]
    private let target: SnapshotStore?
    /// The sizes of the files that are known to be intact, by name. If there is a target, the target has these files.
    private(set) var whole: [String: Int]
    /// How many bytes were read.
    private(set) var bytes = 0
    private var contents: [Epoch: Result<String, CoordinationError>] = [:]
    /// What is wrong with snapshots, by epoch.
    private var problems: [Epoch: (message: String, isDamage: Bool)] = [:]
    private var rounds = 0

    /// - Parameter whole: files that the target has already.
    init(in places: [SnapshotStore], to target: SnapshotStore? = nil, whole: [String: Int] = [:]) {
        (self.places, self.target, self.whole) = (places, target, whole)
    }

    /// Reads the files of the log's snapshots. Returns false if a snapshot has newly failed: nodes may have deleted it,
    /// so the caller should try again with a newer list.
    ///
    /// - Throws: if the target cannot take a file.
    mutating func read(_ check: StartCheck) async throws -> Bool {
        var listed: [(store: SnapshotStore, names: Set<String>)] = []
        var unread: [String] = []
        for store in places where !check.snapshots.isEmpty {
            do throws(SnapshotError) {
                listed.append((store, try await store.names()))
            } catch {
                unread.append(error.message)
            }
        }
        let before = problems
        (problems, rounds) = ([:], rounds + 1)
        for manifest in check.snapshots.reversed() {
            if case .success = contents[manifest.epoch] { continue }
            for name in manifest.allFiles where whole[name] == nil && problems[manifest.epoch] == nil {
                let stores = listed.filter { $0.names.contains(name) }.map(\.store)
                let searched = places.map(\.address).joined(separator: " or ")
                var problem = (message: unread.first ?? "\(name) is not in \(searched)", isDamage: false)
                for store in stores where whole[name] == nil {
                    switch try await read(name, in: store) {
                    case .success(let size): (whole[name], bytes) = (size, bytes + size)
                    case .failure(let error): problem = (error.message, !error.isTemporary)
                    }
                }
                if whole[name] == nil { problems[manifest.epoch] = problem }
            }
            let store = target ?? listed.first { $0.names.contains(manifest.allFiles[0]) }?.store
            if problems[manifest.epoch] == nil, let store {
                do throws(SnapshotError) {
                    contents[manifest.epoch] = .success(try await store.text(run: manifest.run, epoch: manifest.epoch))
                } catch {
                    problems[manifest.epoch] = (error.message, !error.isTemporary)
                }
            }
            if let problem = problems[manifest.epoch] {
                contents[manifest.epoch] = .failure(CoordinationError(.log, problem.message))
            }
        }
        let new = problems.keys.filter { before[$0] == nil }
        if new.isEmpty { return true }
        // If nodes write snapshots quickly, they may delete the oldest one in every round. So after a few rounds, only
        // a failure of the newest snapshot causes another round.
        guard rounds > 2, !new.contains(check.snapshots.last?.epoch ?? 0) else { return false }
        for epoch in new { problems[epoch] = nil }
        return true
    }

    private func read(_ name: String, in store: SnapshotStore) async throws -> Result<Int, SnapshotError> {
        if let target { return try await target.copy(name, from: store) }
        do throws(SnapshotError) {
            return .success(try await store.verify([name]).bytes)
        } catch {
            return .failure(error)
        }
    }

    /// The files of the log's snapshots that are whole, with their sizes.
    func needed(_ check: StartCheck) -> [String: Int] {
        let names = Set(check.snapshots.map(\.allFiles).filter { $0.allSatisfy { whole[$0] != nil } }.joined())
        return whole.filter { names.contains($0.key) }
    }

    func findings(_ check: StartCheck) -> Findings {
        var findings = Findings()
        for (epoch, problem) in problems.sorted(by: { $0.key < $1.key }) {
            let line = "the snapshot of epoch \(epoch): \(problem.message)"
            if problem.isDamage { findings.damages.append(line) } else { findings.warnings.append(line) }
        }
        do throws(CoordinationError) {
            let start = try check.start(contents)
            findings.epoch = start.epoch
            findings.lack = start.lack.map { "a start would lack some relations, because \($0)" }
        } catch {
            findings.failure = error.message
        }
        return findings
    }
}
