package runtimes

import (
	"bytes"
	"debug/elf"
	"debug/macho"
	"debug/pe"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/process/wincmd"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Kind is a way to run an application.
type Kind int

// The kinds of applications. Auto means that the kind is detected from the file's content.
const (
	Auto    Kind = iota
	Native       // machine code of some platform
	Script       // text that names its interpreter in the first line
	JVM          // a jar with a main class
	Command      // a program on each site's PATH; no file is sent
)

var kinds = [...]string{Auto: "auto", Native: "native", Script: "script", JVM: "jvm", Command: "command"}

func (k Kind) String() string {
	if k < 0 || int(k) >= len(kinds) {
		return fmt.Sprintf("kind %d", int(k))
	}
	return kinds[k]
}

// ErrNoRuntime is returned by [Lookup] for a runtime that this build cannot run.
var ErrNoRuntime = errors.New("unknown runtime")

// Names returns the names of the runtimes that [Finder.Prepare] supports.
func Names() []string { return slices.Clone(kinds[Native:]) }

// Lookup returns the runtime that a job's program names. The empty name means [Native].
func Lookup(name string) (Kind, error) {
	if name == "" {
		return Native, nil
	}
	if i := slices.Index(kinds[Native:], name); i >= 0 {
		return Native + Kind(i), nil
	}
	return Auto, fmt.Errorf("%w %q (this pilot supports %s)", ErrNoRuntime, name, strings.Join(Names(), ", "))
}

// ParseKind parses the value of --runtime: auto, command, native (which includes scripts) or jvm.
func ParseKind(s string) (Kind, error) {
	switch s {
	case "", "auto":
		return Auto, nil
	case "native":
		return Native, nil
	case "jvm":
		return JVM, nil
	case "command":
		return Command, nil
	}
	return Auto, fmt.Errorf("invalid runtime %q: must be auto, command, native or jvm", s)
}

// Errors for files that InspectAs rejects. InspectAs wraps them with the file name and a hint.
var (
	ErrMissing       = errors.New("program not found")
	ErrDirectory     = errors.New("the program is a directory")
	ErrNotExecutable = errors.New("the program is not executable")
	ErrEmpty         = errors.New("the program file is empty")
	ErrUnreadable    = errors.New("cannot read the program")
	ErrUnknown       = errors.New("cannot run this file")
	ErrBadJar        = errors.New("the jar is damaged")
	ErrNoMain        = errors.New("the jar has no main class")
)

// App describes an application that InspectAs has examined.
type App struct {
	Path string // the application's path, as passed to InspectAs
	Kind Kind

	// For a JVM application, MainClass is the class to start. Java is the oldest Java version that can
	// load every class of the jar: at least 8, or 0 if the jar has no classes.
	MainClass string
	Java      int

	// For a native application, Format is "elf", "mach-o" or "pe". OS and Machine use the names of GOOS
	// and GOARCH, such as "linux" and "amd64". Machine is a comma-separated list for a universal binary,
	// and "" for an unrecognised processor. Dynamic reports whether the program needs the host's shared
	// libraries.
	Format  string
	OS      string
	Machine string
	Dynamic bool

	// Interpreter is the program that a script names, with its arguments, or
	// the loader of a dynamic ELF file.
	Interpreter string
}

// InspectAs examines an application. With Auto it recognises the kind by the file's content.
// With JVM the file must be a jar. With Native it must be executable, but may have any format
// that the remote system knows.
func InspectAs(path string, kind Kind) (App, error) {
	if kind == Command {
		if path == "" || strings.ContainsAny(path, `/\`) {
			return App{}, fmt.Errorf("invalid command %q: must be the name of a program on the sites' PATH, not a path", path)
		}
		return App{Path: path, Kind: Command}, nil
	}

	fi, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if l, lerr := os.Lstat(path); lerr == nil && l.Mode()&fs.ModeSymlink != 0 {
			return App{}, fmt.Errorf("%s: %w: the target of the symbolic link does not exist", path, ErrMissing)
		}
		return App{}, hint.Errorf(fmt.Errorf("%s: %w", path, ErrMissing), "give the path of a program, a script or a jar")
	case err != nil:
		return App{}, fmt.Errorf("%s: %w: %w", path, ErrUnreadable, err)
	case fi.IsDir():
		return App{}, hint.Errorf(fmt.Errorf("%s: %w", path, ErrDirectory), "name a program in the directory, and add --input %s", path)
	case !fi.Mode().IsRegular():
		return App{}, fmt.Errorf("%s: %w: not a regular file", path, ErrUnknown)
	case fi.Size() == 0:
		return App{}, fmt.Errorf("%s: %w", path, ErrEmpty)
	}

	f, err := disk.OpenRegular(path)
	if err != nil {
		return App{}, hint.Errorf(fmt.Errorf("%s: %w: %w", path, ErrUnreadable, err), "run chmod +r %s", path)
	}
	defer f.Close()
	app, err := inspect(f, fi.Size(), kind, filepath.Base(path))
	if err != nil {
		return App{}, fmt.Errorf("%s: %w", path, err)
	}

	app.Path = path
	if app.Kind != JVM && runtime.GOOS != "windows" && fi.Mode()&0o111 == 0 {
		return App{}, hint.Errorf(fmt.Errorf("%s: %w", path, ErrNotExecutable), "run chmod +x %s", path)
	}
	return app, nil
}

// inspect identifies an application by its content, which it does not trust.
func inspect(r io.ReaderAt, size int64, kind Kind, name string) (App, error) {
	head := make([]byte, 512)
	n, err := r.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return App{}, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	head = head[:n]

	magic := func(s string) bool { return bytes.HasPrefix(head, []byte(s)) }
	if kind == JVM {
		if magic("\xca\xfe\xba\xbe") && strings.HasSuffix(name, ".class") {
			return App{}, classFile()
		}
		return inspectJar(r, size)
	}

	var app App
	switch {
	case magic("PK\x03\x04"), magic("PK\x05\x06"):
		if kind == Native { // a self-extracting or otherwise executable archive
			return App{Kind: Native}, nil
		}
		return inspectJar(r, size)
	case magic("\x7fELF"):
		app, err = inspectELF(r)
	case magic("#!"):
		app, err = inspectScript(head)
	case magic("\xca\xfe\xba\xbe") && isClass(head):
		err = classFile()
	case magic("\xca\xfe\xba\xbe"), magic("\xce\xfa\xed\xfe"), magic("\xcf\xfa\xed\xfe"):
		app, err = inspectMachO(r)
	case magic("MZ"):
		app, err = inspectPE(r)
	case wincmd.IsBatch(name):
		return App{Kind: Native, OS: "windows", Machine: "amd64,arm64"}, nil
	case strings.HasSuffix(name, ".java"):
		err = hint.Errorf(fmt.Errorf("%w: it is Java source code", ErrUnknown),
			"build a jar with javac -d classes %s && jar --create --file app.jar --main-class %s -C classes .", name, strings.TrimSuffix(name, ".java"))
	case kind == Auto && size > 0 && jarAtEnd(r, size):
		return inspectJar(r, size) // a jar with other data prepended
	default:
		err = hint.Errorf(fmt.Errorf("%w: it is not a jar, an executable (ELF, Mach-O, PE) or a script", ErrUnknown),
			"if the file is a script, add a first line such as #!/bin/sh")
	}

	if kind == Native && err != nil {
		return App{Kind: Native}, nil
	}
	return app, err
}

// isClass distinguishes a Java class file from a universal Mach-O file, which has the same magic number. A
// class file has its version, 45 or more, where the Mach-O file has its small count of architectures.
func isClass(head []byte) bool {
	return len(head) >= 8 && int(head[6])<<8|int(head[7]) >= 45
}

func classFile() error {
	return hint.Errorf(fmt.Errorf("%w: it is a single Java class file", ErrUnknown),
		"build a jar with jar --create --file app.jar --main-class CLASS -C DIR .")
}

func inspectScript(head []byte) (App, error) {
	line, _, _ := bytes.Cut(head[2:], []byte("\n"))
	interp := strings.TrimSpace(string(line))
	switch {
	case strings.HasSuffix(string(line), "\r"):
		return App{}, hint.Errorf(fmt.Errorf("%w: the script has Windows line endings, which break its #! line", ErrUnknown), "convert the script with dos2unix")
	case interp == "":
		return App{}, hint.Errorf(fmt.Errorf("%w: the script's #! line names no interpreter", ErrUnknown), "use a first line such as #!/bin/sh")
	}
	return App{Kind: Script, Interpreter: interp}, nil
}

func inspectELF(r io.ReaderAt) (App, error) {
	f, err := elf.NewFile(r)
	if err != nil {
		return App{}, fmt.Errorf("%w: damaged ELF file: %w", ErrUnknown, err)
	}
	defer f.Close()
	if f.Type != elf.ET_EXEC && f.Type != elf.ET_DYN {
		return App{}, fmt.Errorf("%w: the ELF file has type %v and is not a linked executable", ErrUnknown, f.Type)
	}

	app := App{Kind: Native, Format: "elf", OS: "linux", Machine: ELFMachine(f)}
	switch f.OSABI {
	case elf.ELFOSABI_FREEBSD:
		app.OS = "freebsd"
	case elf.ELFOSABI_NETBSD:
		app.OS = "netbsd"
	case elf.ELFOSABI_OPENBSD:
		app.OS = "openbsd"
	}

	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP && p.Filesz > 0 && p.Filesz <= 4096 {
			b := make([]byte, p.Filesz)
			if _, err := p.ReadAt(b, 0); err == nil {
				app.Interpreter = strings.TrimRight(string(b), "\x00")
				app.Dynamic = true
			}
		}
	}

	if f.Type == elf.ET_DYN && !app.Dynamic {
		// Without a loader it is a static position-independent program or a
		// library; only the former has an entry point.
		if f.Entry == 0 {
			return App{}, fmt.Errorf("%w: it is a shared library, not a program", ErrUnknown)
		}
	}
	return app, nil
}

// ELFMachine returns the processor of an ELF file as in GOARCH, or "" if it is not recognised.
func ELFMachine(f *elf.File) string {
	little := f.Data == elf.ELFDATA2LSB
	switch f.Machine {
	case elf.EM_X86_64:
		return "amd64"
	case elf.EM_386:
		return "386"
	case elf.EM_AARCH64:
		return "arm64"
	case elf.EM_ARM:
		return "arm"
	case elf.EM_RISCV:
		return "riscv64"
	case elf.EM_S390:
		return "s390x"
	case elf.EM_LOONGARCH:
		return "loong64"
	case elf.EM_PPC64:
		if little {
			return "ppc64le"
		}
		return "ppc64"
	}
	return ""
}

func inspectMachO(r io.ReaderAt) (App, error) {
	name := func(c macho.Cpu) string {
		switch c {
		case macho.CpuAmd64:
			return "amd64"
		case macho.CpuArm64:
			return "arm64"
		case macho.Cpu386:
			return "386"
		}
		return ""
	}

	app := App{Kind: Native, Format: "mach-o", OS: "darwin", Dynamic: true}
	if fat, err := macho.NewFatFile(r); err == nil {
		defer fat.Close()
		var all []string
		for _, a := range fat.Arches {
			if n := name(a.Cpu); n != "" {
				all = append(all, n)
			}
		}
		app.Machine = strings.Join(all, ",")
		return app, nil
	}

	f, err := macho.NewFile(r)
	if err != nil {
		return App{}, fmt.Errorf("%w: damaged Mach-O file: %w", ErrUnknown, err)
	}
	defer f.Close()
	if f.Type != macho.TypeExec {
		return App{}, fmt.Errorf("%w: the Mach-O file has type %v and is not an executable", ErrUnknown, f.Type)
	}
	app.Machine = name(f.Cpu)
	return app, nil
}

func inspectPE(r io.ReaderAt) (App, error) {
	f, err := pe.NewFile(r)
	if err != nil {
		return App{}, fmt.Errorf("%w: damaged Windows program: %w", ErrUnknown, err)
	}
	defer f.Close()
	if f.Characteristics&pe.IMAGE_FILE_DLL != 0 {
		return App{}, fmt.Errorf("%w: it is a Windows library, not a program", ErrUnknown)
	}
	app := App{Kind: Native, Format: "pe", OS: "windows", Dynamic: true}
	switch f.Machine {
	case pe.IMAGE_FILE_MACHINE_AMD64:
		app.Machine = "amd64"
	case pe.IMAGE_FILE_MACHINE_ARM64:
		app.Machine = "arm64"
	case pe.IMAGE_FILE_MACHINE_I386:
		app.Machine = "386"
	}
	return app, nil
}
