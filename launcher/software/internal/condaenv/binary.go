package condaenv

import (
	"bytes"
	"debug/elf"
	"debug/macho"
	"debug/pe"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// elfPlatforms maps the processors of Linux programs to conda's platforms.
var elfPlatforms = map[elf.Machine]string{elf.EM_X86_64: "linux-64", elf.EM_AARCH64: "linux-aarch64", elf.EM_PPC64: "linux-ppc64le"}

// RunsOn reports whether a file works on a platform such as "linux-64" with glibc 2.glibcMinor. A file that is
// neither a program nor a library works everywhere.
func RunsOn(file io.ReaderAt, subdir string, glibcMinor int) bool {
	if f, err := macho.NewFile(file); err == nil {
		return subdir == "osx-arm64" || (subdir == "osx-64" && f.Cpu == macho.CpuAmd64)
	}
	if f, err := pe.NewFile(file); err == nil && f.OptionalHeader != nil {
		return false
	}
	f, err := elf.NewFile(file)
	if err != nil {
		return true
	}
	symbols, _ := f.ImportedSymbols() // a static program has none
	return elfPlatforms[f.Machine] == subdir && !slices.ContainsFunc(symbols, func(s elf.ImportedSymbol) bool {
		version, ok := strings.CutPrefix(s.Version, "GLIBC_2.")
		digits, _, _ := strings.Cut(version, ".")
		minor, err := strconv.Atoi(digits)
		return ok && err == nil && minor > glibcMinor
	})
}

// Relocate changes a Linux program or library in data, so that it finds the libraries of the environment prefix
// by relative paths. The file's path in the environment is name. Relocate reports whether the library search
// path still names the prefix, which happens if the relative paths are longer.
func Relocate(data []byte, prefix, name string) (failed bool) {
	f, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return false
	}
	up, err := filepath.Rel(filepath.Dir(name), ".")
	if err != nil {
		return true
	}

	for _, tag := range []elf.DynTag{elf.DT_RPATH, elf.DT_RUNPATH} {
		paths, _ := f.DynString(tag) // a static program has none
		for _, old := range paths {
			relative := strings.ReplaceAll(old, prefix+"/", "$ORIGIN/"+up+"/")
			if len(relative) > len(old) {
				return true
			}
			if i := bytes.Index(data, []byte("\x00"+old+"\x00")); i >= 0 {
				copy(data[i+1:], relative+"\x00")
			}
		}
	}
	return false
}
