package literals

import (
	"maps"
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

	NamesRootLink  bool // it has [Program].RootLink
	NamesRootBase  bool // some path in it has the name of the project's directory
	LeavesRoot     bool // it has or computes a path that leads above the project
	MovesTemporary bool // it seems to rename a file from the directory for temporary files

	NamesHome          bool // it has or computes a path in the home directory
	RemovesEnvironment bool // a shell script seems to remove a directory such as .venv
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
	if !places.NamesRoot && HasPath(text, s.Root) && s.mayChooseInputs(source) {
		places.NamesRoot = true
		places.RootSource = source
	}
	places.NamesHome = places.NamesHome || strings.HasPrefix(text+"/", "~/")
	places.NamesRootLink = places.NamesRootLink || HasPath(text, s.RootLink)
	places.NamesRootBase = places.NamesRootBase || strings.Contains("/"+text+"/", "/"+filepath.Base(s.Root)+"/")

	name := path.Clean(strings.TrimPrefix(text[strings.LastIndexByte(text, '=')+1:], "*/"))
	if !strings.HasPrefix(name+"/", "../") || len(s.Calls) == 0 {
		return
	}
	staysInside := func(dir string) bool { return disk.IsInside(s.Root, filepath.Join(dir, filepath.FromSlash(name))) }
	if !staysInside(realDir(s.Calls[0].Dirs[0])) && !staysInside(filepath.Dir(source)) {
		places.LeavesRoot = true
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

var environmentRemoval = lazyregexp.New(`\brm [^;&|\n]*(?i:env|node_modules)\b|\bgit clean\b`)

// addParents examines code that computes a directory above the current one, or above its own file.
func (s *search) addParents(code, source string) {
	mayHaveOne := strings.Contains(code, "dirname") || strings.Contains(code, ".parent") || strings.Contains(code, "PWD%")
	if !mayHaveOne || len(s.Calls) == 0 {
		return
	}

	for line := range strings.Lines(code) {
		var file string
		switch {
		case strings.Contains(line, "__file__") && disk.IsInside(s.Root, source):
			file = source
		case currentDir.MatchString(line):
			file = realDir(s.Calls[0].Dirs[0])
		default:
			continue
		}

		for _, step := range parentStep.FindAllStringSubmatch(line, -1) {
			further, _ := strconv.Atoi(step[1]) // only parents[N] has a number
			file = filepath.Join(file, strings.Repeat("../", further+1))
		}
		if !disk.IsInside(s.Root, file) {
			s.found.Places.LeavesRoot = true
		}
	}
}

var (
	currentDir = lazyregexp.New(`\b(getcwd|getwd|cwd|pwd)\(\)|dirname "?\$(\{?PWD|\(pwd)|\$\{PWD%/`)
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
	return mayHaveOne && temporaryCall.MatchString(code) && renameCall.MatchString(code) && !ownTemporaryDir.MatchString(code)
}

var (
	temporaryCall   = lazyregexp.New(`\b(tempfile|tempdir|tempname|mktemp|mktempdir|tmpdir)\b`)
	renameCall      = lazyregexp.New(`\b(os\.(replace|link)|rename|renames|renameSync)\(`)
	ownTemporaryDir = lazyregexp.New(`\b(tmp)?dir\s*=`)
)
