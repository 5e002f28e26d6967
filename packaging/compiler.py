"""Compiles orjson, whose wheels for this Python need a newer glibc than the supported systems have.

The compilers come from conda-forge and link against an old glibc, so that the result does not
depend on the machine that builds it.
"""

import os
import shutil
import tarfile
import tempfile
from pathlib import Path

import interpreter
from interpreter import HOST, PLATFORMS
from tools import cached, find_pin, run

RUST, GCC, GLIBC = "1.94.0", "14.3.0", "2.28"
BINUTILS = {"x86_64": "2.46.1", "aarch64": "2.45.1"}
# orjson asks for Rust 1.95 only because that made the hint `cold_path` stable. Drop these with
# RUSTC_BOOTSTRAP when RUST is newer.
_OLDER_RUST = ("--ignore-rust-version", "--", "-Zcrate-attr=feature(cold_path)")
_FOR_X86 = r"cargo:rustc-cfg=feature=\"avx512\""
_PYTHON = f"""\
implementation=CPython
version={interpreter.VERSION}
shared=true
pointer_width=64
suppress_build_script_link_lines=true
"""


def find_tool(name: str, processor: str) -> Path:
    """Return a program such as `gcc` or `strip` that runs here and works for that processor."""
    packages = [f"rust={RUST}", f"rust-std-{processor}-unknown-linux-gnu={RUST}"]
    for one in sorted({HOST, processor}):
        versions = {"gcc_impl": GCC, "binutils_impl": BINUTILS[one], "sysroot": GLIBC}
        packages += [f"{part}_{PLATFORMS[one]}={version}" for part, version in versions.items()]

    def install(room: Path) -> None:
        interpreter.create_environment(room / "tools", *packages)
        # They would write this folder into each library's search path.
        for specs in room.glob("tools/lib/gcc/*/*/specs"):
            specs.unlink()

    folder = cached(f"compilers-{processor}", packages, install)
    return folder / f"tools/bin/{processor}-conda-linux-gnu-{name}"


def build_orjson(processor: str) -> Path:
    """Return a folder with orjson's source archive, and its files in `site-packages`."""
    inputs = (find_pin("orjson"), _PYTHON, Path(__file__))
    return cached(f"orjson-{processor}", inputs, lambda folder: _compile(folder, processor))


def _compile(folder: Path, processor: str) -> None:
    gcc, target = find_tool("gcc", processor), f"{processor}-unknown-linux-gnu"
    with tempfile.TemporaryDirectory() as room:
        tools = {"PATH": f"{gcc.parent}:{os.defpath}", "CARGO_HOME": f"{room}/cargo"}
        download = ("download", "--no-deps", "--no-binary=orjson", "--dest", folder)
        interpreter.run_pip(*download, find_pin("orjson"), **tools)
        [archive] = folder.glob("orjson-*.tar.gz")
        with tarfile.open(archive) as files:
            files.extractall(room, filter="data")
        [source] = Path(room).glob("orjson-*")
        (source / "python.cfg").write_text(_PYTHON)
        if processor != "x86_64":  # The script asks for the processor that builds, not the target.
            script = source / "build.rs"
            lines = script.read_text().splitlines(keepends=True)
            script.write_text("".join(line for line in lines if _FOR_X86 not in line))
        run(
            *("cargo", "rustc", "--release", "--frozen", "--target", target),
            f"--config=target.{target}.linker='{gcc}'",
            *_OLDER_RUST,
            folder=source,
            RUSTC_BOOTSTRAP="orjson",
            RUSTFLAGS=f"--remap-path-prefix={source}=orjson",
            PYO3_CONFIG_FILE=source / "python.cfg",
            CC=gcc,
            AR=find_tool("ar", processor),
            CFLAGS="",
            **tools,
        )
        package = shutil.copytree(source / "pysrc/orjson", folder / "site-packages/orjson")
        shutil.copy(source / f"target/{target}/release/liborjson.so", package / "orjson.so")
        run(find_tool("strip", processor), package / "orjson.so")
        info = folder / f"site-packages/{source.name}.dist-info"
        (info / "licenses").mkdir(parents=True)
        shutil.copy(source / "PKG-INFO", info / "METADATA")
        for licence in source.glob("LICENSE*"):
            shutil.copy(licence, info / "licenses")
