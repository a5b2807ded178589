package literals

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Places says how a program depends on the place of its project.
type Places struct {
	// NamesRoot is set if its code or its configuration has the absolute path of the project. RootSource is the first such
	// file, or "" for code in the command.
	NamesRoot  bool
	RootSource string

	LeavesRoot    bool // it has or computes a path that leads above the project
	MayLeaveRoot  bool // it would do so if it passes one of its directories to a later line that takes a parent
	NamesHome     bool // it has or computes a path in the home directory
	NamesAbsolute bool // it has another absolute path, outside the system's directories

	MovesTemporary     bool // it seems to rename a file from the directory for temporary files
	RemovesEnvironment bool // it seems to remove a directory such as .venv
	SharesFiles        bool // it has a lock or a database, through which its processes may work together
}

// HasPath reports whether a text has the absolute path dir, or a path below it.
func HasPath(text, dir string) bool {
	for offset := 0; dir != ""; {
		i := strings.Index(text[offset:], dir)
		if i < 0 {
			break
		}
		start := offset + i
		offset = start + len(dir)
		if !endOfPath.MatchString(text[:start]) && !restOfName.MatchString(text[offset:]) {
			return true
		}
	}
	return false
}

var (
	// endOfPath matches a text that an absolute path would continue, as in /mnt/home/me or host:/home/me.
	endOfPath = lazyregexp.New(`(^|[^-\pL\pN_])[\pL\pN_]+$|[.*})~]$|^[\w.@-]+:$`)
	// restOfName matches a text that continues the name of a directory.
	restOfName = lazyregexp.New(`^[\pL\pN_.+@*{$%-]`)
)

// addPlace examines a string, a shell word or a setting of the program. An earlier result is not the user's text.
func (s *search) addPlace(text, source string) {
	places := &s.found.Places
	hasRoot := HasPath(text, s.Root)
	if hasRoot && s.mayChooseInputs(source) {
		if !places.NamesRoot {
			places.RootSource = source
		}
		places.NamesRoot = true
		s.addOwnPath(text, source)
	}

	places.NamesHome = places.NamesHome || strings.HasPrefix(text+"/", "~/") || homeVariable.MatchString(text)
	places.NamesAbsolute = places.NamesAbsolute || (!hasRoot && IsUsersPath(text))
	places.SharesFiles = places.SharesFiles || sharedFile.MatchString(text)

	name := path.Clean(strings.TrimPrefix(text[strings.LastIndexByte(text, '=')+1:], "*/"))
	if !strings.HasPrefix(name+"/", "../") || len(s.Calls) == 0 {
		return
	}
	staysInside := func(dir string) bool { return disk.IsInside(s.Root, filepath.Join(dir, filepath.FromSlash(name))) }
	if !staysInside(realDir(s.Calls[0].Dirs[0])) && !staysInside(filepath.Dir(source)) {
		places.LeavesRoot = true
	}
}

var (
	homeVariable = lazyregexp.New(`^HOME$|^\$\{?HOME\b`)
	sharedFile   = lazyregexp.New(`\.(db|sqlite3?|duckdb|lock)$|^sqlite:|^flock$`)
	topDir       = lazyregexp.New(`^(?:[\w-]+=|file://)?/([\w.-]+)`)
)

// systemDirs are the directories at the top of a file system that have no files of users.
var systemDirs = strings.Fields("bin dev etc lib lib64 proc sbin sys usr")

// IsUsersPath reports whether a text is an absolute path in a directory of this machine that may hold the user's files.
func IsUsersPath(text string) bool {
	match := topDir.FindStringSubmatch(text)
	if match == nil || slices.Contains(systemDirs, match[1]) {
		return false
	}
	_, err := os.Lstat("/" + match[1])
	return err == nil
}

// addPlacesOfMakefiles examines the commands of recipes.
func (s *search) addPlacesOfMakefiles() {
	for _, call := range s.Calls {
		if !isMakefile(call.Script) {
			continue
		}
		for _, word := range call.Words {
			s.addPlace(word, call.Script)
		}
		s.addRemovals(strings.Join(call.Words, " "))
	}
}

// addHome examines code that may compute the home directory.
func (s *search) addHome(code string) {
	for _, word := range []string{"$HOME", "${HOME", ".home()", "homedir("} {
		if strings.Contains(code, word) {
			s.found.Places.NamesHome = true
		}
	}
}

// addRemovals examines the text of a shell script.
func (s *search) addRemovals(text string) {
	mayHaveOne := strings.Contains(text, "rm ") || strings.Contains(text, "git clean")
	if mayHaveOne && environmentRemoval.MatchString(text) {
		s.found.Places.RemovesEnvironment = true
	}
}

var environmentRemoval = lazyregexp.New(`\brm [^;&|\n]*((?i:env|node_modules)\b| \.[*?[])|\bgit clean\b`)

// removesEnvironment reports whether some code removes trees, and one of its strings is the name of an environment.
func removesEnvironment(code string, texts []literal) bool {
	removesTrees := strings.Contains(code, "rmtree") || strings.Contains(code, "rmSync")
	return removesTrees && slices.ContainsFunc(texts, func(t literal) bool { return environmentName.MatchString(t.text) })
}

var environmentName = lazyregexp.New(`(venv|(^|/)env|node_modules)/?$`)

// addParents examines code that computes a directory above the current one, or above its own file.
func (s *search) addParents(code, source string) {
	mayHaveOne := strings.Contains(code, "dirname") || strings.Contains(code, ".parent") || strings.Contains(code, "PWD%")
	if !mayHaveOne || len(s.Calls) == 0 {
		return
	}

	var starts []string // the directories that lines have computed from a known one
	furtherSteps := 0   // the most steps in any other line
	for line := range strings.Lines(code) {
		steps := 0
		for _, step := range parentStep.FindAllStringSubmatch(line, -1) {
			further, _ := strconv.Atoi(step[1]) // only parents[N] has a number
			steps += further + 1
		}

		switch {
		case strings.Contains(line, "__file__") && disk.IsInside(s.Root, source):
			starts = append(starts, above(source, steps))
		case currentDir.MatchString(line):
			starts = append(starts, above(realDir(s.Calls[0].Dirs[0]), steps))
		default:
			furtherSteps = max(furtherSteps, steps)
		}
	}

	places := &s.found.Places
	for _, dir := range starts {
		places.LeavesRoot = places.LeavesRoot || !disk.IsInside(s.Root, dir)
		places.MayLeaveRoot = places.MayLeaveRoot || !disk.IsInside(s.Root, above(dir, furtherSteps))
	}
}

// above returns the directory that is some levels above a file.
func above(file string, levels int) string { return filepath.Join(file, strings.Repeat("../", levels)) }

var (
	currentDir = lazyregexp.New(`\b(getcwd|getwd|cwd|pwd)\(\)|\$(\{?PWD\b|\(pwd)`)
	parentStep = lazyregexp.New(`\bdirname\b|\.parent\b|\.parents\[(\d)\]|PWD%/`)
)

// addPlacesOfSettings examines the files of settings that the program reads or names.
func (s *search) addPlacesOfSettings() {
	files := slices.Collect(maps.Keys(s.sources))
	for name := range s.found.Names {
		if isSettingsName(name) {
			for _, dir := range s.found.Dirs {
				files = append(files, filepath.Join(dir, filepath.FromSlash(name)))
			}
		}
	}
	slices.Sort(files)

	for _, file := range slices.Compact(files) {
		isSettings := isSettingsName(file) && disk.IsInside(s.Root, file) && s.modeOf(file).IsRegular()
		if !isSettings || secret.HasName(filepath.ToSlash(file)) || !s.MayRead(file) {
			continue
		}
		if text := s.textOf(file); len(text) <= maxSettings {
			for _, setting := range settingsOf(file, text) {
				s.addPlace(setting.text, file)
			}
		}
	}
}

// movesTemporary reports whether some code renames files, and creates temporary ones in their default directory.
func movesTemporary(code string) bool {
	mayHaveOne := strings.Contains(code, "temp") || strings.Contains(code, "tmpdir")
	usesDefaultDir := mayHaveOne && temporaryCall.MatchString(code) && !ownTemporaryDir.MatchString(code)
	return usesDefaultDir && renameCall.MatchString(code)
}

var (
	temporaryCall   = lazyregexp.New(`\b(tempfile|tempdir|tempname|mktemp|mktempdir|tmpdir)\b`)
	renameCall      = lazyregexp.New(`\b(os\.(replace|link)|rename|renames|renameSync)\(|\)\.replace\([^,]*\)`)
	ownTemporaryDir = lazyregexp.New(`\b(tmp)?dir\s*=`)
)
