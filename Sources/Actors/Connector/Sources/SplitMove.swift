/// Decides what a source's task must do before it reads, when the source's definition may have changed. A source reads
/// an external system with several parallel *tasks*. Each owns some *splits* (parts of the input, such as files), and
/// stores *positions* that say how far it has read them. If a user changes the number of tasks, or adds, drops or
/// resets a table, the splits get other owners, and two tasks must never read the same split. This type does no I/O:
/// ``SourceStart`` carries out its steps.
///
/// Among a source's positions is a *plan*: the tables and the number of tasks for which they were written. If the plan
/// is out of date, task 0 *fences* the old tasks (the log refuses their appends), rearranges the positions and writes a
/// new plan, while the other tasks wait. Each step can be repeated until the new plan is written. So after a crash, the
/// next task 0 begins again.
package enum SplitMove {
    /// The tables and the number of tasks for which a source's positions were written. This is a stored format.
    package struct Plan: Codable, Sendable {
        package var group: SourceGroup
        /// The version of the catalog. It keeps a node that is behind from undoing a later plan.
        package var version: Int64
        var token: String
        /// The version for which a move away from this plan has begun. nil if none has.
        package var revokedAt: Int64?

        package init(group: SourceGroup, version: Int64, token: String) {
            self.group = group
            self.version = version
            self.token = token
        }
    }

    package enum Step: Equatable, Sendable {
        /// Writes the plan again with ``Plan/revokedAt``. Otherwise a fenced task could come back and follow it.
        case revoke
        /// Fences the writers of these tasks, and reads all that they have appended.
        case fence(Range<Int>)
        /// Joins the positions of the previous tasks into one.
        case join
        /// Cleans up after the table with this index in the previous group.
        case drop(Int)
        /// Removes the positions if they are those of another connector.
        case claim
        /// Resets the table with this index in the new group.
        case reset(Int)
        /// Fixes where the new tasks begin.
        case divide
        case writePlan
    }

    package enum Decision: Equatable, Sendable {
        /// The task must wait until task 0 has written the new plan.
        case wait
        /// A node that knows a later catalog has changed the plan.
        case giveUp
        case read(after: [Step])
    }

    /// Decides what a task must do. Call it before opening the task's writer, because that fences the running task with
    /// this number. Call it again once all earlier records are read; only the second answer's steps count.
    ///
    /// - Parameter version: the version of the catalog that `group` was taken from.
    package static func decide(task: Int, of group: SourceGroup, at version: Int64, stored plan: Plan?) -> Decision {
        if let plan, plan.revokedAt == nil, group.goesOn(from: plan.group, at: plan.version) {
            return .read(after: task == 0 && plan.group != group && plan.version < version ? [.writePlan] : [])
        }
        // An earlier version of Dataprism may have run more tasks for the same catalog.
        if let plan, (plan.version, group.taskCount) >= (version, plan.group.taskCount) { return .giveUp }
        guard task == 0 else { return .wait }
        guard plan?.revokedAt ?? .min <= version else { return .giveUp }
        var steps: [Step] = []
        if let former: SourceGroup = plan?.group {
            if former.taskCount > 1 { steps = [.revoke, .fence(1..<former.taskCount), .join] }
            for (place, member) in former.members.enumerated() where !group.members.contains(where: member.isSame) {
                steps.append(.drop(place))
            }
        }
        if !group.members.isEmpty { steps.append(.claim) }
        for (place, member) in group.members.enumerated() where member.isReset(after: plan?.version ?? -1) {
            steps.append(.reset(place))
        }
        return .read(after: steps + (group.taskCount > 1 ? [.divide, .writePlan] : [.writePlan]))
    }
}
