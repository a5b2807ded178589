package native

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A File is an ELF program or shared library on this machine.
type File struct {
	wire.Binary
	Path    string
	Defines []string // the symbol versions that a library provides
}

// OpensLibraries reports whether the ELF file at path calls dlopen.
func OpensLibraries(path string) bool {
	file, err := disk.OpenRegular(path)
	if err != nil {
		return false
	}
	defer file.Close()
	e, err := elf.NewFile(file)
	if err != nil {
		return false
	}
	symbols, _ := e.ImportedSymbols() // a static program has none
	return slices.ContainsFunc(symbols, func(s elf.ImportedSymbol) bool { return s.Name == "dlopen" })
}

// maxSegment limits the bytes that are read from the segments with the loader's path and with notes.
const maxSegment = 4096

// Read reads the headers of the ELF file at path. It does not set the Name field.
func Read(path string) (*File, error) {
	file, err := disk.OpenRegular(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	e, err := elf.NewFile(file)
	if err != nil {
		return nil, err
	}
	if e.Type != elf.ET_EXEC && e.Type != elf.ET_DYN {
		return nil, fmt.Errorf("%s is neither a program nor a shared library", path)
	}

	f := &File{Path: path}
	f.Machine = runtimes.ELFMachine(e)
	for _, p := range e.Progs {
		if p.Type != elf.PT_INTERP && p.Type != elf.PT_NOTE {
			continue
		}
		data, err := io.ReadAll(io.LimitReader(p.Open(), maxSegment))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		if p.Type == elf.PT_INTERP {
			f.Loader = strings.TrimRight(string(data), "\x00")
		} else if e.Machine == elf.EM_X86_64 && p.Align == 8 {
			f.Level = max(f.Level, neededLevel(data))
		}
	}

	if err := f.readDynamic(e); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

// readDynamic reads the imports, the search directories and the symbol versions.
func (f *File) readDynamic(e *elf.File) error {
	var names []string
	for tag, list := range map[elf.DynTag]*[]string{elf.DT_NEEDED: &names, elf.DT_RPATH: &f.RPath, elf.DT_RUNPATH: &f.RunPath} {
		values, err := e.DynString(tag)
		if err != nil {
			return err
		}
		for _, value := range values {
			*list = append(*list, strings.Split(value, ":")...)
		}
	}
	if len(f.RunPath) > 0 {
		f.RPath = nil // the loader ignores it
	}

	// Ignore the errors, which mean that the file has no symbol versions.
	needs, _ := e.DynamicVersionNeeds()
	defined, _ := e.DynamicVersions()
	for _, v := range defined {
		f.Defines = append(f.Defines, v.Name)
	}

	for _, name := range names {
		im := wire.Import{Name: name}
		for _, need := range needs {
			for _, v := range need.Needs {
				if need.Name == name && v.Flags&elf.VER_FLG_WEAK == 0 {
					im.Versions = append(im.Versions, v.Dep)
				}
			}
		}
		im.Versions = withoutOlderGlibc(im.Versions)
		f.Imports = append(f.Imports, im)
	}
	return nil
}

// glibcMinor returns N for a symbol version such as "GLIBC_2.N" or "GLIBC_2.N.5", and 0 for any other.
func glibcMinor(version string) int {
	rest, ok := strings.CutPrefix(version, "GLIBC_2.")
	if !ok {
		return 0
	}
	rest, _, _ = strings.Cut(rest, ".")
	minor, _ := strconv.Atoi(rest)
	return minor
}

// newestGlibc returns the highest [glibcMinor] of the versions.
func newestGlibc(versions []string) (minor int) {
	for _, v := range versions {
		minor = max(minor, glibcMinor(v))
	}
	return minor
}

// withoutOlderGlibc removes the versions of glibc that the newest one in the list implies.
func withoutOlderGlibc(versions []string) []string {
	newest := newestGlibc(versions)
	return slices.DeleteFunc(versions, func(v string) bool { return glibcMinor(v) != 0 && glibcMinor(v) < newest })
}

// Glibc returns N for the oldest glibc 2.N that can load b, or 0 if b needs no glibc.
func Glibc(b *wire.Binary) (minor int) {
	for _, im := range b.Imports {
		minor = max(minor, newestGlibc(im.Versions))
		if slices.Contains(im.Versions, "GLIBC_ABI_DT_RELR") {
			minor = max(minor, 36)
		}
	}
	return minor
}

// maxLibc limits the bytes that [GlibcRelease] reads.
const maxLibc = 64 << 20

// GlibcRelease returns N if the named file is the libc.so.6 of glibc 2.N, and 0 otherwise. It reads a line such as
// "GNU C Library (Debian GLIBC 2.36-9) stable release version 2.36." The symbol versions would not do, because
// some releases add none.
func GlibcRelease(system fs.FS, name string) (minor int) {
	f, err := system.Open(name)
	if err != nil {
		return 0
	}
	defer f.Close()
	data, _ := io.ReadAll(io.LimitReader(f, maxLibc)) // after an error, the line may be missing

	for _, rest := range bytes.Split(data, []byte("GNU C Library "))[1:] {
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		_, version, _ := bytes.Cut(line, []byte("version "))
		if _, err := fmt.Sscanf(string(version), "2.%d", &minor); err == nil {
			return minor
		}
	}
	return 0
}

// neededLevel returns the x86-64 level in the GNU property note of a segment, or 0 if there is none. The
// x86-64 psABI defines the format.
func neededLevel(notes []byte) uint8 {
	const (
		propertyNote = 5          // NT_GNU_PROPERTY_TYPE_0
		isaNeeded    = 0xc0008002 // GNU_PROPERTY_X86_ISA_1_NEEDED
		noteHeader   = 16         // two sizes, the type, and the name "GNU\0"
	)
	word := binary.LittleEndian.Uint32
	if len(notes) < noteHeader || word(notes[8:]) != propertyNote {
		return 0
	}
	for rest := notes[noteHeader:]; len(rest) >= 12; {
		if word(rest) == isaNeeded {
			return uint8(bits.Len32(word(rest[8:]) & 0xf))
		}
		size := 8 + (uint64(word(rest[4:]))+7)&^7
		rest = rest[min(size, uint64(len(rest))):]
	}
	return 0
}
