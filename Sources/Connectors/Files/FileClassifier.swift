import Glibc

/// Decides where a file lies: in a folder that statements may use, among a node's own files, or elsewhere. This keeps
/// SQL statements from reading the node's keys, secrets and data through a file source.
///
/// It compares files by their device and inode, so links and other mounts change nothing. It caches its verdicts on
/// folders, so make a new classifier for each task.
struct FileClassifier {
    enum Verdict {
        case allowed, outside
        /// The data, the keys or the process of this node, or of another one on its machine.
        case own
        /// A statement names it as a secret.
        case secret
    }

    private struct Identity: Hashable {
        let device: dev_t
        let number: ino_t

        init?(_ path: String) {
            var status = stat()
            guard stat(path, &status) == 0 else { return nil }
            device = status.st_dev
            number = status.st_ino
        }
    }

    /// Files that show a folder to be a data directory, a log, a place of backups, or a mount of `/proc`.
    private static let signs: [String] = ["log-id", "log.sqlite", "backup.lock", "thread-self"]
    /// The private files in a folder of `dataprism init`. Its certificates are public, and users may keep other files
    /// there.
    private static let keyNames: Set<Substring> = [
        "admin.token", "cluster.secret", "dataprism.yaml", "ca.key", "cluster-ca.key", "http.key", "cluster.key",
    ]

    /// The real paths of the allowed folders. nil allows all.
    private let folders: [String]?
    /// The identities of the node's own files and folders, or nil outside of a node.
    private let own: Set<Identity>?
    private let secrets: Set<Identity>
    private var verdicts: [String: Verdict] = [:]

    init(folders: [String]?, own: [String]?, secrets: [String]) {
        self.folders = folders
        self.own = own.map { Set($0.compactMap(Identity.init)) }
        self.secrets = Set(secrets.compactMap(Identity.init))
    }

    /// Returns the verdict on a file or folder. The nearest folder above it decides, so the node's option `--files` can
    /// allow a folder within the data directory.
    ///
    /// - Parameter path: absolute, and without links.
    mutating func verdict(on path: String, isFolder: Bool) -> Verdict {
        if let known: Verdict = verdicts[path] { return known }
        let slash: String.Index = path.utf8.lastIndex(of: UInt8(ascii: "/")) ?? path.startIndex
        let parent: String = slash == path.startIndex ? "/" : String(decoding: path.utf8[..<slash], as: UTF8.self)
        let identity: Identity? = own == nil ? nil : Identity(path)
        var found: Verdict
        if folders?.contains(where: { $0.utf8.elementsEqual(path.utf8) }) == true {
            found = .allowed
        } else if path == "/" {
            found = folders == nil ? .allowed : .outside
        } else {
            found = verdict(on: parent, isFolder: true)
        }
        // Outside of the allowed folders, the verdict must not even reveal that a file is a secret or the node's own.
        if found == .allowed, let identity {
            if secrets.contains(identity) { found = .secret }
            let looksOwn: Bool = isFolder ? Self.signs.contains { Self.exists(path, $0) } : Self.isKey(path, in: parent)
            if own?.contains(identity) == true || looksOwn { found = .own }
        }
        if isFolder { verdicts[path] = found }
        return found
    }

    private static func isKey(_ path: String, in folder: String) -> Bool {
        let parts: [Substring] = path.split(separator: "/")
        guard let name: Substring = parts.last else { return false }
        if name.hasSuffix(".key"), parts.dropLast().last == "clients" { return exists(folder, "../cluster.secret") }
        return keyNames.contains(name) && exists(folder, "cluster.secret")
    }

    private static func exists(_ folder: String, _ name: String) -> Bool { access("\(folder)/\(name)", F_OK) == 0 }
}
