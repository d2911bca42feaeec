internal import Commands
internal import Foundation
internal import Releases

// When a user deploys changed SQL (a *release*), the history of definitions records which git commit the SQL came from.
// This file runs git to find that commit, and to see whether the files have uncommitted edits.

extension PipelineSource {
    /// The commit's hash, with a suffix if the files have uncommitted edits, as the option `commit` of a release takes
    /// it. It is nil if the files are in no repository, or if git is not installed.
    var gitCommit: String? {
        get throws {
            let place = URL(fileURLWithPath: path).resolvingSymlinksInPath()
            let folder: String = (isProject ? place : place.deletingLastPathComponent()).path
            guard let hash: String = Self.git(["rev-parse", "--verify", "HEAD"], in: folder) else { return nil }
            var paths: [String] = [path]
            if let project: Project = try project {
                let files: Project.Files = try project.files()
                paths = files.sql + files.seeds + [project.path(Project.fileName)]
            }
            let read: [String] = paths.map { ":(literal)" + URL(fileURLWithPath: $0).resolvingSymlinksInPath().path }
            // The patterns also find the files that were deleted from a project.
            let watched: [String] = read + (isProject ? ["*.sql", "seeds"] : [])
            let isCommitted: Bool =
                Self.git(["ls-files", "--error-unmatch", "--"] + read, in: folder) != nil
                && Self.git(["status", "--porcelain", "--untracked-files=no", "--"] + watched, in: folder) == ""
            return isCommitted ? hash : hash + ReleaseOptions.editedSuffix
        }
    }

    /// Runs git, and returns its output, or nil if it fails.
    private static func git(_ arguments: [String], in folder: String) -> String? {
        let process = Process()
        let output = Pipe()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        // Git must neither write to the repository nor start the file monitor that the repository's settings may name.
        process.arguments = ["git", "--no-optional-locks", "-c", "core.fsmonitor=false", "-C", folder] + arguments
        process.standardInput = FileHandle.nullDevice
        process.standardOutput = output
        process.standardError = FileHandle.nullDevice
        do { try process.run() } catch { return nil }
        let printed: Data = output.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        guard process.terminationStatus == 0 else { return nil }
        return String(decoding: printed, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
    }
}
