internal import Session
internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Plugins
internal import SQL

/// Implements `dataprism dev --watch`, with which a developer sees an edit take effect as soon as it is saved. The
/// watch polls the project's SQL, CSV and Python files. After a change, it reloads the Python code if necessary,
/// deploys the SQL on the running node (a *release*), and prints the outcome. If that fails, the last working version
/// keeps running.
struct PipelineWatch: Sendable {
    private let source: PipelineSource
    private let first: [String]?

    /// Create the watch before the pipeline is read, so that no change is missed.
    init(_ given: PipelineSource) {
        var source: PipelineSource = given
        // `--accept` is consent to the release at the start, and not to edits that come later.
        source.accepted = []
        self.source = source
        first = Self.stamps(of: source)
    }

    /// Returns texts that change whenever the pipeline's files change. Returns nil while a single file is missing, as
    /// when an editor saves it.
    private static func stamps(of source: PipelineSource) -> [String]? {
        do {
            guard let project: Project = try source.project else { return [try TextFile.read(source.path)] }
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
    func run(_ node: NodeAssembly, force: Bool, _ display: NodeDisplay) async {
        var code: [String] = PluginLibrary.pythonTexts(node.settings.plugins)
        var (released, seen): ([String]?, [String]?) = (first.map { $0 + code }, nil)
        var (edited, gone): (Set<String>, Set<String>) = ([], [])
        while true {
            do { try await Task.sleep(for: .milliseconds(150)) } catch { return }
            let paths: [String] = plugins(of: node)
            let texts: [String] = PluginLibrary.pythonTexts(paths)
            guard let now: [String] = Self.stamps(of: source).map({ $0 + texts }) else { continue }
            defer { seen = now }
            // The files must be the same twice in a row, because an editor or git may be in the middle of writing.
            guard now == seen, now != released else { continue }
            released = now
            var (event, message): (String, String) = ("released", "")
            do {
                if texts != code {
                    let before: [String: Int] = PluginLibrary.digests
                    let loaded: Set<String> = try await PluginLibrary.reload(paths, node.settings.hosts)
                    (edited, gone) = (edited.union(loaded), Set(before.keys).subtracting(loaded))
                    (code, message) = (texts, "the Python code is loaded\n" + Self.keptAnswers(since: before))
                }
                message += try await release(node, force: force, edited: edited)
                message += Self.callers(of: gone, await node.runtime.catalog().0)
                edited = []
                node.edited.forget()
            } catch {
                guard !Task.isCancelled else { return }
                event = "not released"
                message = "\(error)\nthe last version goes on running"
            }
            display.announce(event, message)
        }
    }

    private static func keptAnswers(since digests: [String: Int]) -> String {
        let keys: Set<String> = Set(PluginLibrary.digests.filter { digests[$0] ?? $1 != $1 }.keys)
            .filter { PluginRegistry.entry(key: $0)?.signature.kind == .recorded }
        return keys.isEmpty
            ? ""
            : "the stored answers of \(PluginSignature.titles(keys)) stay; raise the version to have the function called again\n"
    }

    private static func callers(of gone: Set<String>, _ catalog: Catalog) -> String {
        catalog.entries(with: .plugins).map { relation in
            let keys: Set<String> = gone.intersection(relation.plugins ?? [])
            return keys.isEmpty
                ? ""
                : "\nwarning: \(relation.name) calls \(PluginSignature.titles(keys)), which no file has any more; put it back before the next start"
        }.joined()
    }

    /// Returns the paths of the plug-ins. They are looked up again, because a project may have got its first plug-in
    /// since the start.
    private func plugins(of node: NodeAssembly) -> [String] {
        do { return PluginFlags.paths(node.settings.plugins, with: try source.project) } catch {
            return node.settings.plugins
        }
    }

    /// Releases the pipeline, and returns the message for the user.
    private func release(_ node: NodeAssembly, force: Bool, edited: Set<String>) async throws -> String {
        let pipeline: Pipeline = try Pipeline(PipelineText(source))
        let title: String = source.isProject ? pipeline.text.name.name : source.path
        guard
            case (let release?, let notes) = try await pipeline.deploy(
                to: node, replacing: true, force: force, edited: edited)
        else {
            return "\(title): \(source.isProject ? "no relation" : "nothing") changes"
        }
        let changes: [String] = release.members.map {
            "\($0.change == .follows ? "rebuilt" : $0.word) \($0.name)"
        }
        return
            "\(title): release \(release.number) is switched: \(changes.isEmpty ? "no relation changes" : changes.joined(separator: ", "))"
            + notes.map { "\nnote: \($0)" }.joined()
    }
}
