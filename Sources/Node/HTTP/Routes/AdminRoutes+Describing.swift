internal import Actors
internal import ArgumentParser
internal import Commands
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Hummingbird
internal import NIOPosix

// The admin route that infers a table's columns and options from an uploaded file, as `dataprism describe` does for a
// local file.

extension AdminRoute {
    /// `POST /admin/v1/describe`.
    static let describe: AdminRoute = AdminRoute(
        method: .post, path: prefix + "describe", id: "describe",
        summary: "Finds the columns and the options of a table for the file in the body. Nothing is stored.",
        parameters: [
            Parameter(name: "name", help: "The file's name. The table is named after it.", schema: ["type": "string"]),
            Parameter(
                name: "option", help: "NAME=VALUE sets what cannot be detected, as in WITH (…). May be repeated.",
                schema: ["type": "array", "items": ["type": "string"]]),
        ],
        answer: "statement creates a table that takes pushes of this file. rows has the first ones.",
        takesFile: true, rule: .logIn, refusals: [400, 403, 408, 413, 415, 421, 503]
    ) { routes, request, context in
        try request.parameters.check(single: ["name"], repeated: ["option"])
        try await context.require(.right(.create), routes.runtime, for: "describe a file")
        let reservation: MemoryBudget.Share = routes.runtime.memory.share(.buffers)
        defer { reservation.set(0) }
        let body: [UInt8] = try await BodyReader().read(request, context, in: reservation)
        let (name, options): (String?, [String]) = (request.parameters.get("name"), request.parameters.getAll("option"))
        return Response(
            json: try await NIOThreadPool.singleton.runIfActive {
                try describe(body, named: name ?? "records", options)
            })
    }

    private static func describe(_ body: [UInt8], named name: String, _ options: [String]) throws -> String {
        let scratch: ScratchFolder = ScratchFolder()
        defer { withExtendedLifetime(scratch) {} }
        // These formats are known by the file's name.
        let ending: String = [".avro", ".parquet"].first { name.lowercased().hasSuffix($0) } ?? ""
        let path: String = scratch.path + "/file" + ending
        do {
            let given: [String: String] = Dictionary(try options.map { try DescribeCommand.parse($0) }) { $1 }
            try FileManager.default.createDirectory(
                atPath: scratch.path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
            try Data(body).write(to: URL(fileURLWithPath: path))
            return try DescribeCommand.report(on: path, options: given, json: true, pushedAs: name)
        } catch let error as ValidationError {
            throw Failure(.badRequest("option"), String(error.message.dropFirst(2)))
        } catch let error as CommandFailure {
            throw Failure(.badRequest("file"), "\(error)".replacing(path, with: name))
        } catch let error as CocoaError {
            throw Failure(.notReady, "the file cannot be put into \(scratch.path): \(error.localizedDescription)")
        }
    }
}
