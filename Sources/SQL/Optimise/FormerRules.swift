/// Plans a view as release 0.4.0 did.
///
/// A view's new version can keep the state of its old one only if both have the same operators. That matters more than a
/// better plan if the log no longer has the records. So a rule that changes the operators of a view must ask ``apply``.
enum FormerRules {
    @TaskLocal static var apply: Bool = false
}
