internal import SQL
internal import Actors
internal import ArgumentParser
internal import Commands
internal import Dataflow
internal import Foundation

/// `dataprism test`, with which users test their SQL pipelines in this process, without a server. A test case gives
/// input rows and the rows that views must then have. The command finds the `.test` files, runs their cases, and prints
/// the results, optionally also as JUnit XML.
struct TestCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "test", abstract: "Runs test cases. It needs no server.",
        discussion: """
            A project has its cases in tests/*.test. Those of a single orders.sql stand beside it, in orders.test:

              case a region adds up its orders
                given orders
                  | region | amount |
                  | north  | 10     |
                  | north  | 5      |
                expect revenue
                  | region | total |
                  | north  | 15    |

            Examples:
              dataprism test
              dataprism test orders.test --name late --junit results.xml
              dataprism test record orders.sql --mask name >> orders.test
            """,
        subcommands: [Run.self, RecordCaseCommand.self], defaultSubcommand: Run.self)

    struct Run: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "run", abstract: "Runs each case in one batch, row by row, and with restarts.",
            discussion: """
                The exit code is 1 if a case fails, and 78 if a file is wrong or no case was found.

                Example:
                  dataprism test run pipelines --junit results.xml
                """)

        @Argument(help: "Files of cases, their pipeline files, or folders to search (default: this folder).")
        var paths: [String] = []

        @Option(help: ArgumentHelp("Run only the cases whose names contain this; may be repeated.", valueName: "text"))
        var name: [String] = []

        @Option(help: ArgumentHelp("Also write the results there, as JUnit's XML.", valueName: "file"))
        var junit: String?

        @OptionGroup var environment: EnvironmentFlag
        @OptionGroup var variables: VariableFlags
        @OptionGroup var plugins: PluginFlags

        func run() async throws {
            let files: [CaseFile] = try (paths.isEmpty ? ["."] : paths).flatMap(Self.files).map {
                try CaseFile(path: $0)
            }
            let sources: [PipelineSource] = try files.map { try PipelineSource($0.pipeline, environment, variables) }
            try plugins.load(with: sources.map { try $0.project })
            PluginPurity.beginCheck()
            let began: ContinuousClock.Instant = .now
            let cases: [(plan: CasePlan, path: String, line: Int)] = try chosen(files, sources)
            let results: [CaseResult] = try await CaseRun.withStore { store in
                var results: [CaseResult] = []
                for (plan, path, line) in cases {
                    let result: CaseResult = await CaseResult(plan, path: path, line: line, store: store)
                    print("\(result.report.isEmpty ? "ok  " : "FAIL")  \(path): \(result.name)")
                    for line in result.report { print("      " + line) }
                    results.append(result)
                }
                return results
            }
            let failed: Int = results.count { !$0.report.isEmpty }
            let seconds: String = String(format: "%.2f", (.now - began) / .seconds(1))
            print("\(results.count - failed) passed, \(failed) failed, in \(seconds) s")
            do {
                if let junit { try Data(CaseResult.junit(results).utf8).write(to: URL(filePath: junit)) }
            } catch {
                throw ConfigurationFailure("junit: \(junit ?? "") cannot be written: \(error.localizedDescription)")
            }
            if failed > 0 { throw ExitCode(1) }
        }

        /// Plans the cases that `--name` selects. So all files are checked before any case runs.
        private func chosen(_ files: [CaseFile], _ sources: [PipelineSource]) throws(ConfigurationFailure) -> [(
            plan: CasePlan, path: String, line: Int
        )] {
            var catalogs: [String: Catalog] = [:]
            var cases: [(plan: CasePlan, path: String, line: Int)] = []
            for (file, source) in zip(files, sources) {
                for one in file.cases where name.isEmpty || name.contains(where: { one.name.contains($0) }) {
                    if catalogs[source.path] == nil {
                        catalogs[source.path] = try CasePlan.catalog(of: source)
                    }
                    cases.append((try CasePlan(one, of: file, catalogs[source.path] ?? Catalog()), file.path, one.line))
                }
            }
            guard cases.isEmpty else { return cases }
            throw ConfigurationFailure(
                files.isEmpty
                    ? "there is no file that ends with .\(CaseFile.ending); dataprism test --help shows how to write one"
                    : "no case has \"\(name.joined(separator: "\" or \""))\" in its name")
        }

        private static func files(at path: String) -> [String] {
            var isFolder: ObjCBool = false
            guard FileManager.default.fileExists(atPath: path, isDirectory: &isFolder), isFolder.boolValue else {
                return [path.hasSuffix(".sql") ? path.dropLast("sql".count) + CaseFile.ending : path]
            }
            var found: [String] = []
            let names: FileManager.DirectoryEnumerator? = FileManager.default.enumerator(atPath: path)
            while let name = names?.nextObject() as? String {
                let whole: String = path == "." ? name : (path as NSString).appendingPathComponent(name)
                guard FileManager.default.fileExists(atPath: whole, isDirectory: &isFolder) else { continue }
                if (name as NSString).lastPathComponent.hasPrefix(".") {
                    if isFolder.boolValue { names?.skipDescendants() }
                } else if name.hasSuffix("." + CaseFile.ending), !isFolder.boolValue {
                    found.append(whole)
                }
            }
            return found.sorted()
        }
    }
}
