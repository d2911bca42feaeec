// swift-tools-version: 6.2
import PackageDescription

/// The URL of Dataprism's repository. By default, it is the checkout that has this folder.
let kit =
    Context.environment["DATAPRISM_KIT"] ?? "file://" + Context.packageDirectory.dropLast("/examples/plugins".count)
let identity = String(kit.split(separator: "/").last ?? "").replacing(".git", with: "")
let names = ["Fraud", "Journal", "Sensor"]

/// A release build has Swift's runtime inside, and keeps it to itself. So it loads where there is no Swift.
let standalone: [LinkerSetting] = [
    .unsafeFlags(
        ["-static-stdlib", "-Xlinker", "-Bsymbolic", "-Xlinker", "--exclude-libs=ALL"], .when(configuration: .release))
]

let package = Package(
    name: "examples",
    products: names.map { .library(name: $0, type: .dynamic, targets: [$0]) },
    dependencies: [.package(url: kit, branch: "HEAD")],
    targets: names.map {
        .target(name: $0, dependencies: [.product(name: "DataprismKit", package: identity)], linkerSettings: standalone)
    }
)
