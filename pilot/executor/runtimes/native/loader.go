package native

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Loader searches for shared libraries in the same order as the dynamic loader of glibc.
type Loader struct {
	Dir         string   // the directory in which programs start; it is the base of relative paths
	LibraryPath []string // the directories of LD_LIBRARY_PATH
	Cache       string   // path of ld.so.cache
	SystemDirs  []string // the directories of the distribution's libraries, which are searched last

	// Visible, if not nil, reports whether programs can read a path. Other files count as missing.
	Visible func(path string) bool

	cached []string         // the paths in Cache; nil until it is read
	files  map[string]*File // by path; nil for a path without an ELF file
}

// NewLoader returns the loader of this machine, for programs that start in dir with the given value of
// LD_LIBRARY_PATH.
func NewLoader(dir, libraryPath string) *Loader {
	multiarch, _ := filepath.Glob("/usr/lib/*-linux-*")
	return &Loader{
		Dir:         dir,
		LibraryPath: filepath.SplitList(libraryPath),
		Cache:       "/etc/ld.so.cache",
		SystemDirs:  append(multiarch, "/lib64", "/usr/lib64", "/lib", "/usr/lib", "/lib32", "/usr/lib32"),
	}
}

// A scope holds the directories in which the imports of one binary are searched.
type scope struct {
	machine     string
	inherited   []string // the RPATH of the binary, followed by those of the binaries that led to it
	libraryPath []string
	runPath     []string
}

// An importer is a binary whose imports are to be searched.
type importer struct {
	*wire.Binary
	scope  scope
	ofHost bool // the binary is a library that a host has itself
}

// scopeOf returns the scope of a program in the directory origin. An empty origin means an unknown directory.
func (l *Loader) scopeOf(program *wire.Binary, origin string) scope {
	s := scope{machine: program.Machine, libraryPath: l.expand(l.LibraryPath, origin)}
	return l.enter(s, program, origin)
}

// enter returns the scope of a binary in the directory origin that was imported in the scope outer.
func (l *Loader) enter(outer scope, b *wire.Binary, origin string) scope {
	outer.inherited = append(l.expand(b.RPath, origin), outer.inherited...)
	outer.runPath = l.expand(b.RunPath, origin)
	return outer
}

// rpath returns the directories that are searched before LD_LIBRARY_PATH.
func (s *scope) rpath() []string {
	if len(s.runPath) > 0 {
		return nil
	}
	return s.inherited
}

// expand replaces $ORIGIN in dirs, and makes them absolute.
func (l *Loader) expand(dirs []string, origin string) (list []string) {
	for _, dir := range dirs {
		dir = strings.ReplaceAll(dir, "${ORIGIN}", "$ORIGIN")
		if origin == "" && strings.Contains(dir, "$ORIGIN") {
			continue
		}
		list = append(list, l.absolute(strings.ReplaceAll(dir, "$ORIGIN", origin)))
	}
	return list
}

func (l *Loader) absolute(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(l.Dir, path)
}

// Find returns the path of the library that a program of this machine would load by name, or "".
func (l *Loader) Find(name string) string {
	if f := l.find(l.scopeOf(&wire.Binary{Machine: runtime.GOARCH}, ""), name); f != nil {
		return f.Path
	}
	return ""
}

// find returns the library that an import in scope s refers to, or nil if there is none.
func (l *Loader) find(s scope, name string) *File {
	if strings.Contains(name, "/") {
		return l.read(l.absolute(name), s.machine)
	}
	if f := l.findIn(slices.Concat(s.rpath(), s.libraryPath, s.runPath), name, s.machine); f != nil {
		return f
	}
	if l.cached == nil {
		data, _ := os.ReadFile(l.Cache) // without a cache, only the system's directories are searched
		l.cached = cachedPaths(data)
	}
	var dirs []string
	for _, path := range l.cached {
		if filepath.Base(path) == name {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return l.findIn(append(dirs, l.SystemDirs...), name, s.machine)
}

// findIn returns the first library with the given name and processor in dirs, or nil.
func (l *Loader) findIn(dirs []string, name, machine string) *File {
	for _, dir := range dirs {
		if f := l.read(filepath.Join(dir, name), machine); f != nil {
			return f
		}
	}
	return nil
}

func (l *Loader) isVisible(path string) bool { return l.Visible == nil || l.Visible(path) }

// read returns the ELF file at path, or nil if there is none for the processor.
func (l *Loader) read(path, machine string) *File {
	f, known := l.files[path]
	if !known && l.isVisible(path) {
		f, _ = Read(path) // an unreadable file counts as missing
		if l.files == nil {
			l.files = make(map[string]*File)
		}
		l.files[path] = f
	}
	if f == nil || f.Machine != machine {
		return nil
	}
	return f
}

// cachedPaths returns the paths of the libraries in an ld.so.cache, in order of preference. It omits the
// variants for particular processors. The result is never nil.
func cachedPaths(data []byte) []string {
	const headerSize, entrySize = 48, 24
	paths := []string{}
	// Before glibc 2.32, a table in an older format comes first.
	start := bytes.Index(data, []byte("glibc-ld.so.cache1.1"))
	if start < 0 || len(data) < start+headerSize {
		return paths
	}

	data = data[start:]
	entries := data[headerSize:]
	for n := binary.NativeEndian.Uint32(data[20:]); n > 0 && len(entries) >= entrySize; n-- {
		offset := binary.NativeEndian.Uint32(entries[8:])
		capabilities := binary.NativeEndian.Uint64(entries[16:])
		if capabilities == 0 && uint64(offset) < uint64(len(data)) {
			path, _, _ := bytes.Cut(data[offset:], []byte{0})
			paths = append(paths, string(path))
		}
		entries = entries[entrySize:]
	}
	return paths
}

// glibcLibrary matches the libraries that are part of the C library. They work only with the host's own loader.
var glibcLibrary = lazyregexp.New(`^(ld-linux.*|ld64|ld|ld-musl.*|libc\.musl.*|lib(c|m|mvec|dl|rt|pthread|util|resolv|anl|BrokenLocale|thread_db|nss_\w+))\.so(\.|$)|^libnsl\.so\.1$`)

// driverLibrary matches the libraries of GPU drivers. They work only with the host's own kernel module.
var driverLibrary = lazyregexp.New(`^lib(cuda|cudadebugger|nvcuvid|nvoptix|nvidia-.*|\w+_nvidia|hsa-runtime64|hsakmt|amdhip64|amdocl64|rocm_smi64|amd_smi|drm_\w+|ze_loader|ze_intel_\w+|igdrcl)\.so`)

// clusterLibrary matches the libraries of MPI, of interconnects and of schedulers. They must match the site's
// mpirun, network and daemons, and they load plugins from their installation.
var clusterLibrary = lazyregexp.New(`^lib(mpi|mpi_\w+|mpich\w*|mpicxx|mpifort\w*|open-(pal|rte)|oshmem|pmi[2x]?|pals|slurm|uc[cmpst]|hcoll|fabric|ibverbs|ibumad|rdmacm|mlx[45]|efa|psm2|psm_infinipath|cxi|xpmem|gdrapi)\.so`)

// CommonLibraries are the libraries that published Python wheels expect on every host.
var CommonLibraries = []string{"libgcc_s.so.1", "libstdc++.so.6", "libz.so.1"}

// belongsToHost reports whether a library must never be sent to a host.
func belongsToHost(name string) bool {
	return glibcLibrary.MatchString(name) || driverLibrary.MatchString(name) || clusterLibrary.MatchString(name)
}

// compilerLibrary matches the runtime libraries of GCC. Their symbols have versions, so the loader rejects a copy that
// is too old.
var compilerLibrary = lazyregexp.New(`^lib(gcc_s|stdc\+\+|gomp|gfortran|quadmath|atomic)\.so`)

// LibraryNames returns the sorted names of the shared libraries below dir whose paths contain one of the given parts.
// It omits the libraries of which a host's own copy may be used.
func LibraryNames(dir string, parts ...string) (names []string) {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer root.Close()

	fs.WalkDir(disk.FS{Dir: root}, ".", func(path string, d fs.DirEntry, err error) error { //nolint:errcheck // the function returns no error
		if err != nil || d.IsDir() {
			return nil // no program can load a library from an unreadable directory
		}
		name := d.Name()
		isLibrary := strings.HasPrefix(name, "lib") && strings.Contains(name+".", ".so.")
		isWanted := isLibrary && slices.ContainsFunc(parts, func(part string) bool { return strings.Contains("/"+path, part) })
		if isWanted && !belongsToHost(name) && !compilerLibrary.MatchString(name) {
			names = append(names, name)
		}
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// A Resolution lists the shared libraries of some programs.
type Resolution struct {
	// Libraries are the libraries that may be sent to hosts. They include the indirect imports, but not glibc,
	// GPU drivers, MPI, or libraries that were not found.
	Libraries []*File
	// Conflicts lists the names that refer to different files for different programs. Libraries has the file
	// of the first program.
	Conflicts []string
}

// Resolve finds the shared libraries of the programs. The Path of a program must have no symbolic links.
func (l *Loader) Resolve(programs []*File) (r Resolution) {
	for _, program := range programs {
		loaded := make(map[string]bool)
		queue := []importer{{Binary: &program.Binary, scope: l.scopeOf(&program.Binary, filepath.Dir(program.Path))}}
		// Search breadth first, as the loader does. The first import of a name decides which file is used.
		for ; len(queue) > 0; queue = queue[1:] {
			from := queue[0]
			for _, im := range from.Imports {
				if loaded[im.Name] || belongsToHost(im.Name) || strings.Contains(im.Name, "/") {
					continue
				}
				f := l.find(from.scope, im.Name)
				if f == nil {
					continue
				}

				loaded[im.Name] = true
				f.Name = im.Name
				f.Own = !slices.ContainsFunc(l.SystemDirs, func(dir string) bool { return Contains(dir, f.Path) })
				r.add(f)
				queue = append(queue, importer{Binary: &f.Binary, scope: l.enter(from.scope, &f.Binary, filepath.Dir(f.Path))})
			}
		}
	}
	return r
}

func (r *Resolution) add(f *File) {
	i := slices.IndexFunc(r.Libraries, func(other *File) bool { return other.Name == f.Name })
	switch {
	case i < 0:
		r.Libraries = append(r.Libraries, f)
	case realPath(r.Libraries[i].Path) != realPath(f.Path) && !slices.Contains(r.Conflicts, f.Name):
		r.Conflicts = append(r.Conflicts, f.Name)
	}
}

// Contains reports whether the file at path is below dir, after symbolic links are resolved. An empty dir
// contains nothing.
func Contains(dir, path string) bool {
	return dir != "" && strings.HasPrefix(realPath(path), realPath(dir)+string(filepath.Separator))
}

// realPath returns path without symbolic links. It returns path unchanged if the file does not exist.
func realPath(path string) string {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return path
	}
	return real
}
