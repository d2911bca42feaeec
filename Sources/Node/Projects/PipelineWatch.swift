internal import Actors
internal import Dataflow
internal import Foundation
internal import SQL

/// `dev --watch`: releases a file or a project whenever it has changed.
struct PipelineWatch: Sendable {
    private let source: PipelineSource
    private let first: [String]?

    /// Make it before the pipeline is read, so that no change is missed.
    init(_ source: PipelineSource) { (self.source, first) = (source, Self.stamps(of: source)) }

    /// They differ after each change. nil while a single file is missing, as when an editor saves it.
    private static func stamps(of source: PipelineSource) -> [String]? {
        do {
            guard let project: Project = try source.project else { return [try PipelineText.read(source.path)] }
            let files: Project.Files = try project.files()
            return try ([project.path(Project.fileName)] + files.sql + files.seeds + files.plugins).map { path in
                let file: URL = URL(fileURLWithPath: path).resolvingSymlinksInPath()
                let facts: [FileAttributeKey: Any] = try FileManager.default.attributesOfItem(atPath: file.path)
                return "\(path) \(facts[.size] ?? 0) \((facts[.modificationDate] as? Date)?.timeIntervalSince1970 ?? 0)"
            }
        } catch {
            return source.isProject ? ["\(error)"] : nil
        }
    }

    /// Runs until the task is cancelled. If a release fails, the last version goes on.
    func run(_ node: NodeAssembly, force: Bool, json: Bool, news: Mutexed<[String]>) async {
        var (released, seen): ([String]?, [String]?) = (first, first)
        while true {
            do { try await Task.sleep(for: .milliseconds(150)) } catch { return }
            guard let now: [String] = Self.stamps(of: source) else { continue }
            defer { seen = now }
            // An editor or git may be in the middle of writing.
            guard now == seen, now != released else { continue }
            released = now
            var (event, message): (String, String) = ("released", "")
            do { message = try await release(node, force: force) } catch {
                guard !Task.isCancelled else { return }
                (event, message) = ("not released", "\(error)\nthe last version goes on")
            }
            news.with { [message] in $0 = message.split(separator: "\n").map(String.init) }
            if json { print(json: ["event": JSON(event), "message": JSON(message)]) } else { print(message) }
            fflush(nil)
        }
    }

    /// Returns what to tell the user.
    private func release(_ node: NodeAssembly, force: Bool) async throws -> String {
        let pipeline: Pipeline = try Pipeline(PipelineText(source))
        let title: String = source.isProject ? pipeline.text.name.name : source.path
        guard let release: Release = try await pipeline.deploy(to: node, replacing: true, force: force) else {
            return "\(title): \(source.isProject ? "no relation" : "nothing") changes"
        }
        let changes: [String] = release.members.map { "\($0.change.rawValue) \($0.name)" }
        return "\(title): release \(release.number) is switched: \(changes.joined(separator: ", "))"
    }
}
