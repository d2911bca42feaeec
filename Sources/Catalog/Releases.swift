/// The catalog's history of releases (deployed changes of the pipeline's SQL) and of other long-running jobs, such as
/// erasures. It also remembers which relations each released pipeline file has, for comparison with that file's next
/// release. Beyond `Release.keptMax` jobs, old ones are forgotten.
package struct Releases: Hashable, Sendable {
    /// The jobs, the newest last.
    package private(set) var jobs: [JobRecord] = [] { didSet { all = jobs.compactMap(\.release) } }
    /// The releases among the jobs.
    package private(set) var all: [Release] = []
    /// The pipeline files that were released, as they are now.
    package private(set) var files: [Release.File] = []
    /// The files for which a node of Dataprism 0.6.0 makes harmful schema changes of sources wait for a user. The set
    /// is maintained because all nodes must derive the same state from the control log.
    private var consenting: Set<String> = []

    package init() {}

    package subscript(number: Int) -> Release? { all.last { $0.number == number } }

    package func job(_ number: Int) -> JobRecord? { jobs.last { $0.head.number == number } }

    /// The releases that wait for their switch.
    package var open: [Release] { all.filter(\.isOpen) }

    /// The releases that keep a version which does not serve.
    package var kept: [Release] { all.filter(\.isKept) }

    /// The schema changes in sources' external systems that wait for a user to accept them.
    package var pending: [Release] { all.filter(\.isPending) }

    /// The erasures that are not finished.
    package var erasures: [ErasureRecord] { jobs.compactMap(\.erasure).filter { $0.work != nil } }

    /// The partial replays that run.
    package var replays: [ReplayRecord] { jobs.compactMap(\.replay).filter { $0.state == .replaying } }

    package var nextNumber: Int { (jobs.last?.head.number ?? 0) + 1 }

    /// Forgets the files whose relations are all gone, except for the newest `Release.keptMax` files.
    mutating func forgetFiles(_ isGone: (_ relation: String) -> Bool) {
        files =
            files.dropLast(Release.keptMax).filter { !$0.relations.allSatisfy(isGone) } + files.suffix(Release.keptMax)
    }

    mutating func set(_ job: JobRecord) {
        if let release: Release = job.release, case let serves = release.state == .switched,
            serves != (self[release.number]?.state == .switched)
        {
            files.removeAll { $0.name == release.file?.name || $0.name == release.formerFile?.name }
            if let file: Release.File = serves ? release.file : release.formerFile { files.append(file) }
            if let name: String = serves ? release.file?.name : release.formerFile?.name {
                let asks: Bool =
                    release.terms?.needsConsent == true || !serves && consenting.contains(name)
                if asks { consenting.insert(name) } else { consenting.remove(name) }
            }
            consenting.formIntersection(files.map(\.name))
        }
        let number: Int = job.head.number
        if let place: Int = jobs.lastIndex(where: { $0.head.number == number }) {
            jobs[place] = job
        } else {
            jobs.append(job)
        }
        // The newest one has the highest number.
        guard jobs.count > Release.keptMax,
            let oldest: Int = jobs.dropLast().firstIndex(where: { !$0.mustStay })
        else { return }
        jobs.remove(at: oldest)
    }
}

extension Releases: Codable {
    private struct Stored: Codable {
        var all: [JobRecord]
        var files: [Release.File]
        var consenting: [String]?
    }

    package init(from decoder: any Decoder) throws {
        let stored = try Stored(from: decoder)
        jobs = stored.all
        all = stored.all.compactMap(\.release)
        files = stored.files
        consenting = Set(stored.consenting ?? [])
    }

    package func encode(to encoder: any Encoder) throws {
        try Stored(all: jobs, files: files, consenting: consenting.isEmpty ? nil : consenting.sorted()).encode(
            to: encoder)
    }
}
