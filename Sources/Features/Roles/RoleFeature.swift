internal import Coordination
internal import Dataflow
package import SQL
internal import Session

/// The statements about roles, rights, policies and log-ins. `Session` checks the rights.
package struct RoleFeature: Feature {
    package let statements: [any OwnStatement.Type] = [
        SetRowSecurity.self, CreateRole.self, AlterRole.self, DropRole.self, AlterOwner.self, ReassignOwned.self,
        GrantStatement.self, RevokeStatement.self, CreateToken.self, DropToken.self, CreateIdentityProvider.self,
        DropIdentityProvider.self, ShowAccess.self, CreatePolicy.self, AlterPolicy.self, DropPolicy.self,
    ]

    package init() {}
}

typealias RoleServices = any AccessService

extension Sessions {
    var services: RoleServices { allServices }
}

extension Action.Context {
    var services: RoleServices { sessions.services }
}
