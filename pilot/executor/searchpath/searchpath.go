// Package searchpath describes where each language searches for code outside an environment: in the directories
// of some variables, in per-user package directories, and in start-up files.
//
// One table, [Languages], is used in both directions. The launcher sends or reports the user's directories and files.
// A pilot hides those of the site, if the job's packages include the language. The order of a worker's search path is:
//
//  1. the user's own directories that were sent;
//  2. the job's packages;
//  3. the directories that the site's setup lines add.
//
// A language that was not sent keeps the site's settings, because the site's own programs need them.
package searchpath

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// A Language lists the places in which the interpreter of one language searches for code.
type Language struct {
	Name      string
	Programs  []string            // the names of the interpreter, without a version
	Ecosystem inventory.Ecosystem // the ecosystem of its packages; empty if an inventory does not list them
	Conda     string              // the conda package of the interpreter

	// Query is a command that prints the interpreter's search path as one absolute path on each line, without the
	// standard library. It is nil if the search path depends on the arguments of the job's command.
	Query []string

	// Paths lists the variables that hold a search path.
	Paths []string
	// Options lists the variables with options for the interpreter, which can load code.
	Options []string
	// Overrides lists the variables that replace a part of the interpreter's installation.
	Overrides []string

	// UserDirs lists the per-user package directories. In a path, * matches any name, and {version} is the minor
	// version of the conda package. Such a path does not apply to an interpreter from another source.
	UserDirs []UserFile
	// Startup lists the per-user start-up files. A file of the same name in the current directory replaces one.
	Startup []UserFile
	// NoUserFiles lists the variables, as K=V, with which conda's interpreter ignores UserDirs and Startup.
	NoUserFiles []string
	// Default lists the directories that the interpreter searches only while Paths are empty. The site's directories
	// must not take their place.
	Default []string

	// An interpreter searches Paths before its environment. One of the next two fields reverses that order for
	// the directories of the site.

	// Libraries has patterns for the package directories of an environment, which are put before the site's.
	Libraries []string
	// Last is the variable that lists the directories to search last; see [PythonHook].
	Last string
}

// A UserFile is a file or directory of the user.
type UserFile struct {
	Variable string // the variable that replaces Base if it is set; may be empty
	Base     string // slash-separated, and relative to the home directory
	Path     string // slash-separated, and relative to Base; may be empty
	Off      string // a setting, as K=V, with which the interpreter ignores the file; any other V does too
}

// pythonLast is [Language.Last] for Python.
const pythonLast = "ZORILLA_SITE_PYTHONPATH"

// PythonHook is the content of a .pth file that moves the site's directories to the end of sys.path. Putting
// site-packages into PYTHONPATH instead would hide the standard library, and would affect every other Python.
const PythonHook = `import os, sys; sys.path.sort(key=[os.path.abspath(p) for p in os.environ.get("` + pythonLast + `", "").split(":") if p].__contains__)`

// pythonQuery is the program of [Language.Query] for Python.
const pythonQuery = `import os, sys
for p in sys.path:
    if p != os.path.dirname(os.__file__) and os.path.basename(p) != "lib-dynload":
        print(os.path.abspath(p))`

// NodeHook is a module that removes the per-user directories from the search path of Node.js. The option
// --no-global-search-paths would also turn off NODE_PATH.
const NodeHook = `const home = process.env.HOME;
delete process.env.HOME;
require("module")._initPaths();
if (home !== undefined) process.env.HOME = home;
`

// LibraryPath is the variable with the search path for shared libraries.
const LibraryPath = "LD_LIBRARY_PATH"

// Languages returns the table of languages.
func Languages() []Language {
	return []Language{{
		Name:      "Python",
		Programs:  []string{"python", "pypy", "uv"},
		Ecosystem: inventory.Python,
		Conda:     "python",
		Query:     []string{"python", "-c", pythonQuery},
		Paths:     []string{"PYTHONPATH"},
		Overrides: []string{"PYTHONHOME", "PYTHONPLATLIBDIR", "EBPYTHONPREFIXES"}, // the last is EasyBuild's PYTHONPATH
		UserDirs: []UserFile{
			{Variable: "PYTHONUSERBASE", Base: ".local", Path: "lib/python{version}/site-packages", Off: "PYTHONNOUSERSITE=1"},
		},
		NoUserFiles: []string{"PYTHONNOUSERSITE=1"}, // a virtual environment does not need it
		Last:        pythonLast,
	}, {
		Name:      "R",
		Programs:  []string{"R", "Rscript"},
		Ecosystem: inventory.R,
		Conda:     "r-base",
		Query:     []string{"Rscript", "-e", "writeLines(.libPaths())"},
		Paths:     []string{"R_LIBS", "R_LIBS_USER", "R_LIBS_SITE"},
		Options:   []string{"R_DEFAULT_PACKAGES"},
		Overrides: []string{"R_HOME", "R_ENVIRON", "R_PROFILE"},
		UserDirs:  []UserFile{{Base: "R", Path: "*-conda*-library/{version}", Off: "R_LIBS_USER=NULL"}},
		Startup: []UserFile{
			{Variable: "R_ENVIRON_USER", Base: ".Renviron"},
			{Variable: "R_PROFILE_USER", Base: ".Rprofile"},
		},
		NoUserFiles: []string{"R_ENVIRON_USER=.Renviron", "R_PROFILE_USER=.Rprofile"},
		Libraries:   []string{"lib/R/library"},
	}, {
		// Julia's per-user directory and its start-up file are in the first depot, which the packages set.
		Name:      "Julia",
		Programs:  []string{"julia"},
		Ecosystem: inventory.Julia,
		Conda:     "julia",
		Paths:     []string{"JULIA_LOAD_PATH", "JULIA_DEPOT_PATH"},
		Overrides: []string{"JULIA_PROJECT"},
	}, {
		// Node.js searches node_modules before all of these.
		Name:      "Node.js",
		Programs:  []string{"node", "npm", "npx", "yarn", "pnpm"},
		Ecosystem: inventory.NPM,
		Conda:     "nodejs",
		Query:     []string{"node", "-p", `require.resolve.paths("any").map(p => path.resolve(p)).join("\n")`},
		Paths:     []string{"NODE_PATH"},
		Options:   []string{"NODE_OPTIONS"},
		UserDirs:  []UserFile{{Base: ".node_modules"}, {Base: ".node_libraries"}},
	}, {
		Name:      "Perl",
		Programs:  []string{"perl"},
		Conda:     "perl",
		Query:     []string{"perl", "-MFile::Spec", "-le", "print File::Spec->rel2abs($_) for @INC"},
		Paths:     []string{"PERL5LIB", "PERLLIB"},
		Options:   []string{"PERL5OPT"},
		Libraries: []string{"lib/perl5/*/site_perl", "lib/perl5/site_perl", "lib/perl5/*/vendor_perl", "lib/perl5/vendor_perl", "lib/perl5/*/core_perl", "lib/perl5/core_perl"},
	}, {
		// JAVA_TOOL_OPTIONS cannot set the class path, and sites use it for their limits and proxies.
		Name:      "Java",
		Programs:  []string{"java"},
		Ecosystem: inventory.Java,
		Conda:     "openjdk",
		Paths:     []string{"CLASSPATH"},
		Options:   []string{"JDK_JAVA_OPTIONS"},
		Default:   []string{"."},
	}, {
		// The loader is never sent, because the site's own programs need their libraries.
		Name:  "the dynamic loader",
		Paths: []string{LibraryPath},
	}}
}

// Variables returns the names of the variables that hold a search path of any language.
func Variables() (names []string) {
	for _, l := range Languages() {
		names = append(names, l.Paths...)
	}
	return names
}

// Settings returns the names of the variables that change where any language searches. It omits [Language.Options],
// which may hold tokens.
func Settings() (names []string) {
	for _, l := range Languages() {
		names = slices.Concat(names, l.Paths, l.Overrides)
		for _, file := range slices.Concat(l.UserDirs, l.Startup) {
			off, _, _ := strings.Cut(file.Off, "=")
			names = append(names, file.Variable, off)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// IsIn reports whether a list has the interpreter or a package of the language.
func (l *Language) IsIn(list inventory.List) bool {
	isOwn := func(p inventory.Package) bool { return p.Ecosystem == l.Ecosystem }
	return l.CondaVersion(list) != "" || slices.ContainsFunc(list, isOwn)
}

// CondaVersion returns the minor version of the interpreter, such as "3.12", if a list has it as a conda package.
// Otherwise it returns "".
func (l *Language) CondaVersion(list inventory.List) string {
	for _, p := range list {
		if p.Ecosystem == inventory.Conda && p.Name == l.Conda {
			parts := strings.Split(p.Version, ".")
			return strings.Join(parts[:min(2, len(parts))], ".")
		}
	}
	return ""
}
