internal import Dataflow

extension Catalog {
    /// Why the fold refuses the record of a release. nil if it does not.
    func obstacle(to release: Release) -> String? {
        guard release.isOpen, let other: Release = releases.open, other.number != release.number else { return nil }
        return "release \(other.number) (\(other.source)) of \"\(other.staged.user)\" is not over"
    }
}

extension [CatalogOperation] {
    /// Whether a build without releases could not read them.
    var needReleases: Bool {
        contains { operation in
            switch operation {
            case .create(let deployment): deployment.relation.schema?.amendments != nil
            case .promise, .dismiss, .release, .setOptions, .standBy: true
            default: false
            }
        }
    }
}
