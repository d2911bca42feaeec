"""The scripts of the working build, on a package of two small modules."""

import os
import shutil
import subprocess

import pytest

from testbed.support import ROOT

FILES = {
    "Package.swift": """// swift-tools-version: 6.2
        import PackageDescription
        let package = Package(name: "small", products: [.executable(name: "dataprism", targets: ["Node"])], targets: [
            .target(name: "Dataflow", swiftSettings: [.treatAllWarnings(as: .error)]),
            .executableTarget(name: "Node", dependencies: ["Dataflow"], swiftSettings: [.treatAllWarnings(as: .error)])])""",
    "Sources/Dataflow/Row.swift": "package struct Row { package var value = answer(); package init() {} }",
    "Sources/Dataflow/Answer.swift": "func answer() -> Int { 1 }",
    "Sources/Node/Main.swift": "import Dataflow\n@main struct Main { static func main() { print(Row().value) } }",
}


@pytest.mark.seconds(40)
def test_an_edit_compiles_only_what_it_must(folder):
    shutil.copytree(ROOT + "/scripts", folder / "scripts")
    for name, text in FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    built = folder / ".build-working/release"

    def objects():
        return {(path.name.removesuffix(".swift.o"), path.stat().st_mtime_ns) for path in built.glob("*.build/*.swift.o")}

    def build(*flags):
        """What the program prints, the files that were compiled, and whether the engine is optimised."""
        before = objects()
        subprocess.run([folder / "scripts/build", *flags], check=True,
                       env=os.environ | {"DATAPRISM_BUILD": ".build-working", "LIBRDKAFKA": "system", "PARQUET": "none"})
        is_inlined = b"answer" not in subprocess.check_output(["nm", "--undefined-only", built / "Dataflow.build/Row.swift.o"])
        return int(subprocess.check_output(built / "dataprism")), {name for name, _ in objects() - before}, is_inlined

    def edit(name, old, new):
        path = folder / f"Sources/Dataflow/{name}.swift"
        path.write_text(path.read_text().replace(old, new))

    assert build() == (1, {"Answer", "Row", "Main"}, True)
    edit("Answer", "1", "2")
    assert build("--quick") == (2, {"Answer", "Row"}, False)
    edit("Answer", "2", "3")
    assert build("--quick") == (3, {"Answer"}, False)
    assert build() == (3, {"Answer", "Row"}, True)
    edit("Answer", "3", "4")
    assert build("--quick") == (4, {"Answer", "Row"}, False)
    # A private property moves the one that the other module reads.
    for name in "ab":
        edit("Row", "Row {", f"Row {{ private var {name} = 9;")
        printed, compiled, _ = build("--quick")
        assert printed == 4 and "Main" in compiled
