package import Distributed

/// The list of the distributed methods and error types that nodes may use in calls to each other, each under a name
/// that is chosen by hand. Swift's own identifier of a method changes when its type is renamed, which would break calls
/// between nodes of different builds. The names in this table stay through renames, and are never reused.
///
/// The table is also an allow-list: only it gives meaning to a name on the wire, and no symbol or type name is ever
/// taken from a message.
package struct ActorMethodTable: Sendable {
    struct Method: Sendable {
        let name: String
        /// The compiler's name for the method's accessor.
        let identifier: String
        /// The actor type of the method. The accessor must not run on any other type.
        let actor: ObjectIdentifier
    }

    struct ErrorType: Sendable {
        let name: String
        let decode: @Sendable (CBORValue) throws -> any Error
        let encode: @Sendable (any Error) throws -> [UInt8]?
    }

    private(set) var byName: [String: Method] = [:]
    private(set) var byIdentifier: [String: Method] = [:]
    private(set) var errorsByName: [String: ErrorType] = [:]
    private(set) var errorsByType: [ObjectIdentifier: ErrorType] = [:]

    package init() {}

    /// The names of all methods on the wire, sorted.
    package var methodNames: [String] { byName.keys.sorted() }

    /// Adds a method. `call` must call it on the given proxy, with any arguments. Nothing is sent.
    package mutating func method<Act: DistributedActor>(
        _ name: String, of type: Act.Type, _ call: @Sendable (Act) async throws -> Void
    ) async where Act.ActorSystem == ClusterActorSystem {
        let identifier = await ClusterActorSystem.identifier(of: type, call)
        precondition(byName[name] == nil && byIdentifier[identifier] == nil, "the method \(name) is in the table twice")
        let method = Method(name: name, identifier: identifier, actor: ObjectIdentifier(type))
        byName[name] = method
        byIdentifier[identifier] = method
    }

    /// Adds an error type that methods throw. Other errors reach the caller as ``CallError`` with their description.
    package mutating func error<Failure: Error & Codable>(_ name: String, _ type: Failure.Type) {
        precondition(errorsByName[name] == nil, "the error \(name) is in the table twice")
        let entry = ErrorType(
            name: name, decode: { try CBORDecoder().decode(Failure.self, from: $0) },
            encode: { error in
                guard let error = error as? Failure else { return nil }
                return try CBOREncoder().encode(error)
            })
        errorsByName[name] = entry
        errorsByType[ObjectIdentifier(type)] = entry
    }
}
