package wire

import "strings"

// Limits on the needs of a layer.
const (
	MaxBinaries     = 250  // programs, or libraries
	maxImports      = 256  // libraries that one binary imports
	maxBinaryItems  = 256  // symbol versions of one import, or directories of one binary
	maxFeatures     = 256  // processor features
	maxJavaRelease  = 1000 // highest Java release
	maxLibraryBytes = 255  // bytes in the name of a library, a symbol version or a processor feature
)

// Needs describes the software that a command expects on a host. A [Layer] with Needs is a fallback: a host
// checks the needs first, and requests only the items that it lacks.
type Needs struct {
	// Java is the oldest Java release that can run the command. 0 means that the command needs no Java, and 1
	// accepts any release. A higher [Program].Java takes precedence.
	Java uint32 `cbor:"1,keyasint,omitempty"`

	// Apptainer lists the names by which the command calls Apptainer: "apptainer", "singularity" or both.
	Apptainer []string `cbor:"6,keyasint,omitempty"`

	// QEMU is set if the job's image is a virtual machine.
	QEMU bool `cbor:"7,keyasint,omitempty"`

	Programs  []Binary `cbor:"2,keyasint,omitempty"` // the compiled programs that the command starts
	Libraries []Binary `cbor:"3,keyasint,omitempty"` // the shared libraries that the launcher can send
	// Installed lists the programs of the launcher's distribution that the command may start by name. A host
	// requests those that are not on its PATH.
	Installed []Installed `cbor:"8,keyasint,omitempty"`
	// Features lists the instruction set extensions of the launcher's processor, as in /proc/cpuinfo.
	Features []string `cbor:"4,keyasint,omitempty"`

	// Lenient is set if the command may provide the software itself, for example with "module load". A
	// host then runs the command even if it lacks an item that the launcher cannot send.
	Lenient bool `cbor:"5,keyasint,omitempty"`
}

// LacksApptainer is the item that a host requests if it lacks a program of [Needs.Apptainer].
const LacksApptainer = "Apptainer"

// LacksQEMU is the item that a host requests if it has no QEMU.
const LacksQEMU = "QEMU"

// InstalledDir is the directory in which a host installs programs of [Needs.Installed]. It requests such a program as
// the item InstalledDir/NAME.
const InstalledDir = "bin"

// An Installed is a program that the launcher can send to a host that lacks it. Its Name has no directory.
type Installed struct {
	Binary
	Package string `cbor:"20,keyasint,omitempty"` // the conda package that has the program, if that is known
	// Starter marks a program such as make, whose failure is usually that of another program.
	Starter bool `cbor:"21,keyasint,omitempty"`
}

// A Binary describes an ELF program or shared library.
type Binary struct {
	// Name is the path of a program in the worker's directory, or the name by which a library is imported.
	Name    string `cbor:"1,keyasint"`
	Machine string `cbor:"2,keyasint,omitempty"` // the processor, as in GOARCH
	Level   uint8  `cbor:"3,keyasint,omitempty"` // the x86-64 level that the binary needs, such as 3; 0 means unknown
	Loader  string `cbor:"4,keyasint,omitempty"` // path of the dynamic loader

	Imports []Import `cbor:"5,keyasint,omitempty"`
	RPath   []string `cbor:"6,keyasint,omitempty"` // directories that are searched before LD_LIBRARY_PATH
	RunPath []string `cbor:"7,keyasint,omitempty"` // directories that are searched after LD_LIBRARY_PATH

	// Own marks a library from outside the system's directories. A host's library of the same name is no
	// substitute for it.
	Own bool `cbor:"8,keyasint,omitempty"`
	// Optional marks a program that the command may skip or build again. A host that cannot run such a program
	// still runs the command.
	Optional bool `cbor:"9,keyasint,omitempty"`
}

// An Import names a shared library that a [Binary] needs.
type Import struct {
	Name     string   `cbor:"1,keyasint"`
	Versions []string `cbor:"2,keyasint,omitempty"` // symbol versions that the library must define, such as "GLIBCXX_3.4.30"
}

// Size returns the number of bytes that n counts against [MaxProgram].
func (n *Needs) Size() int { return len(encodeList(n)) }

// Validate reports the first field that is out of its limits. A nil n is valid.
func (n *Needs) Validate() error {
	if n == nil {
		return nil
	}
	if n.Java > maxJavaRelease {
		return invalidf("Java release %d is out of range", n.Java)
	}
	for _, list := range [][]Binary{n.Programs, n.Libraries} {
		if len(list) > MaxBinaries {
			return invalidf("too many programs or libraries: %d", len(list))
		}
		for i := range list {
			if err := list[i].validate(); err != nil {
				return err
			}
		}
	}
	if len(n.Installed) > MaxBinaries {
		return invalidf("too many installed programs: %d", len(n.Installed))
	}
	for i := range n.Installed {
		if err := n.Installed[i].validate(); err != nil {
			return err
		}
	}
	return firstError(
		checkList("names of Apptainer", n.Apptainer, 2, MaxName),
		checkList("processor features", n.Features, maxFeatures, maxLibraryBytes))
}

func (in *Installed) validate() error {
	if strings.Contains(in.Name, "/") {
		return invalidf("invalid name %.64q of an installed program", in.Name)
	}
	return firstError(in.Binary.validate(), checkText("conda package", in.Package, maxLibraryBytes))
}

func (b *Binary) validate() error {
	if !ValidPath(b.Name) {
		return invalidf("invalid name %.64q of a program or library", b.Name)
	}
	if len(b.Imports) > maxImports {
		return invalidf("too many imported libraries: %d", len(b.Imports))
	}
	for _, im := range b.Imports {
		err := firstError(
			checkText("imported library", im.Name, MaxPath),
			checkList("symbol versions", im.Versions, maxBinaryItems, maxLibraryBytes))
		if err != nil {
			return err
		}
	}
	return firstError(
		checkText("processor", b.Machine, MaxName),
		checkText("loader", b.Loader, MaxPath),
		checkList("library directories", b.RPath, maxBinaryItems, MaxPath),
		checkList("library directories", b.RunPath, maxBinaryItems, MaxPath))
}
