import Glibc

// The one way in which Dataprism writes a file that must survive a crash: under a temporary name, synced, and then
// renamed. `DurableFile` takes these steps, and `FileFailure` reports the step that failed.

/// Says which step of writing a ``DurableFile`` has failed, and why.
package struct FileFailure: Sendable {
    package enum Step: Sendable { case open, write, sync, rename, openFolder, syncFolder }

    package let step: Step
    /// The path that the file had before the step, or the path of the folder.
    package let path: String
    /// The value of `errno`.
    package let code: Int32

    /// The operating system's text for ``code``.
    package var reason: String { String(cString: strerror(code)) }

    fileprivate init(_ step: Step, _ path: String) {
        code = errno
        self.step = step
        self.path = path
    }
}

/// Writes a file so that, after a crash or a loss of power, the file is either whole or absent.
///
/// The caller opens the file under a temporary name, calls ``write(_:)`` as often as needed, and then calls
/// ``publish(as:replacing:)``. That syncs the bytes, renames the file, and syncs the folder, in this order. A caller
/// that must do something between these steps calls them one by one. The file is closed when this object is released.
/// The caller removes a temporary file that was not published.
///
/// Each caller has its own type of error and its own messages, and gives a function that makes them.
package final class DurableFile<Failure: Error> {
    package enum Opening {
        /// Creates the file, or empties the one that exists. A symbolic link is refused.
        case truncating(mode: UInt32)
        /// Creates the file, and fails if the name is taken.
        case new(mode: UInt32)
        /// Creates the file, or continues at the end of the one that exists. A symbolic link is refused.
        case appending(mode: UInt32)
        /// Opens a file that other code has written, only to sync and rename it.
        case written
    }

    private let path: String
    private let descriptor: Int32
    private let failure: (FileFailure) -> Failure

    package init(_ path: String, _ opening: Opening, failure: @escaping (FileFailure) -> Failure) throws(Failure) {
        let descriptor: Int32 =
            switch opening {
            case .truncating(let mode): open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, mode)
            case .new(let mode): open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
            case .appending(let mode): open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, mode)
            case .written: open(path, O_RDONLY | O_CLOEXEC)
            }
        guard descriptor >= 0 else { throw failure(FileFailure(.open, path)) }
        self.path = path
        self.descriptor = descriptor
        self.failure = failure
    }

    deinit { close(descriptor) }

    /// Writes all the bytes, even if the operating system takes them in parts or a signal interrupts it.
    package func write(_ bytes: ArraySlice<UInt8>) throws(Failure) {
        var rest = bytes
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw failure(FileFailure(.write, path)) }
            rest = rest.dropFirst(count)
        }
    }

    /// Waits until the bytes are on the disk. The file's name is durable only once its folder is synced, too.
    package func sync() throws(Failure) {
        guard fsync(descriptor) == 0 else { throw failure(FileFailure(.sync, path)) }
    }

    /// Does the same as ``sync()``, but does not wait for metadata such as the time of the last change.
    package func syncData() throws(Failure) {
        guard fdatasync(descriptor) == 0 else { throw failure(FileFailure(.sync, path)) }
    }

    /// Gives the file its final name. When this returns, both the bytes and the name are on the disk.
    ///
    /// - Parameter replacing: if false, this fails with `EEXIST` where the name is taken. The file then gets the name
    ///   as a second link, so the caller removes the temporary name even after a success.
    package func publish(as finalPath: String, replacing: Bool = true) throws(Failure) {
        try sync()
        let result: Int32 = replacing ? rename(path, finalPath) : link(path, finalPath)
        guard result == 0 else { throw failure(FileFailure(.rename, path)) }
        let folder: String =
            finalPath.unicodeScalars.lastIndex(of: "/").map { String(finalPath.unicodeScalars[..<$0]) } ?? "."
        try Self.syncFolder(folder.isEmpty ? "/" : folder, failure: failure)
    }

    /// Waits until the names of the files that were created in the folder, or moved into it, are on the disk.
    package static func syncFolder(_ folder: String, failure: (FileFailure) -> Failure) throws(Failure) {
        let descriptor = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure(FileFailure(.openFolder, folder)) }
        defer { close(descriptor) }
        guard fsync(descriptor) == 0 else { throw failure(FileFailure(.syncFolder, folder)) }
    }
}
