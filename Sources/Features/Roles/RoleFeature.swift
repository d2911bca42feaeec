package import Coordination
internal import Dataflow
package import SQL
package import Session

/// Plugs access management into the SQL sessions. It registers the statements about roles, grants, row policies and
/// log-ins. It also starts a background job for each sink that row policies could restrict, so that the sink exports
/// only the rows that its owner may see. This module only changes rights; the module `Session` enforces them.
package struct RoleFeature: Feature {
    package let statements: [any CustomStatement.Type] = [
        SetRowSecurity.self, CreateRole.self, AlterRoleSetting.self, AlterDatabaseSetting.self,
        AlterDefaultPrivileges.self, AlterRole.self, DropRole.self, AlterOwner.self, ReassignOwned.self,
        GrantStatement.self, RevokeStatement.self, CreateToken.self, DropToken.self, CreateIdentityProvider.self,
        AlterIdentityProvider.self,
        DropIdentityProvider.self, ShowAccess.self, CreatePolicy.self, AlterPolicy.self, DropPolicy.self,
    ]

    package init() {}

    /// Each sink that policies could restrict has a job that lets it follow them.
    package func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder] {
        guard sessions.services.lastPolicy?.access.rowSecurity != nil else { return [] }
        return catalog.relations(with: .sink).compactMap { sink in
            // The last input of a sink with a history may be one that this job is still building.
            guard sink.owner != nil || sink.bindings != nil || sink.history != nil else { return nil }
            let id: Int64 = sink.history?.id ?? sink.sequence
            return JobOrder(
                "policies", of: sink.name, key: "\(id)", StatelessJob { try await sessions.followPolicies(ofSink: id) })
        }
    }
}

typealias RoleServices = any AccessService

extension Sessions {
    var services: RoleServices { allServices }
}

extension Action.Context {
    var services: RoleServices { sessions.services }
}
