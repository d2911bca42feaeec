internal import ArgumentParser
internal import Commands
internal import Foundation
internal import SQL

// The command-line arguments that choose a pipeline: the SQL file or the project, its environment and variables, and
// the harmful effects that the user accepts. All commands that take a pipeline share them.

struct VariableFlags: ParsableArguments {
    @Option(
        name: .customLong("var"),
        help: ArgumentHelp("Sets a variable of the project; may be repeated.", valueName: "name=value"))
    var assignments: [String] = []
}

struct AcceptFlag: ParsableArguments {
    @Option(
        name: .customLong("accept"),
        help: ArgumentHelp(
            "Agrees to an effect that the plan names, such as drop:orders.email; may be repeated.", valueName: "effect")
    )
    var given: [String] = []

    var ids: [String] { given.flatMap { $0.split(separator: ",").map(String.init) } }
}

/// Where a command gets its pipeline from: a file, or a project in one environment.
struct PipelineSource: Sendable {
    let path: String
    let isProject: Bool
    let environment: String?
    private(set) var variables: [String: String] = [:]
    var accepted: [String]

    static var help: ArgumentHelp {
        ArgumentHelp(
            "A project's folder, or a file of CREATE statements (default: this project).", valueName: "pipeline")
    }

    init(_ given: String?, _ environment: EnvironmentFlag, _ flags: VariableFlags, accepting accepted: [String] = [])
        throws(ConfigurationFailure)
    {
        self.accepted = accepted
        guard var path: String = given ?? Project.folder(around: ".") else {
            throw ConfigurationFailure(
                "this folder is in no project; name a project or an SQL file, or begin with: dataprism new project NAME"
            )
        }
        if (path as NSString).lastPathComponent == Project.fileName, access(path, F_OK) == 0 {
            path = Project.folder(around: (path as NSString).deletingLastPathComponent) ?? path
        }
        (self.path, isProject, self.environment) = (path, Project.isFolder(path), environment.name)
        for assignment in flags.assignments {
            let name: String = String(assignment.prefix { $0 != "=" })
            guard isProject else {
                throw ConfigurationFailure("var: only projects have variables, and \(path) is none")
            }
            guard SQLText.isVariable(name), name != assignment, !assignment.contains(where: \.isNewline) else {
                throw ConfigurationFailure("var: \(assignment); write NAME=VALUE, on one line")
            }
            variables[name] = String(assignment.dropFirst(name.count + 1))
        }
    }

    /// The project, read anew from its folder. It is nil if the source is a single file.
    var project: Project? {
        get throws(ConfigurationFailure) { isProject ? try Project(folder: path) : nil }
    }
}
