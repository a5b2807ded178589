package failure

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

// Directories of a worker to which the hints send files.
const (
	libraryDir = "zorilla-libs"
	fontDir    = "zorilla-fonts"
)

// maxExamined is the number of entries of a project among which a library is searched.
const maxExamined = 20_000

var (
	// notLoaded matches the loader's message about a library that is not on its search path.
	notLoaded = lazyregexp.New(`(?:^|[\s'"(])(lib[\w.+-]{1,100}): cannot open shared object file`)
	// tolerated matches a line with which a program reports that it continues without a library.
	tolerated = lazyregexp.New(`(?i)warn|dlerror`)
)

// missingLibrary returns the last library that a program could not load, or "".
func missingLibrary(output string) (name string) {
	for line := range strings.Lines(output) {
		if m := notLoaded.FindStringSubmatch(line); m != nil && !tolerated.MatchString(line) {
			name = m[1]
		}
	}
	return name
}

// explainLibrary returns the warning about a missing library. Its hint sends the library of this machine or of the
// project at root, with the libraries that it needs.
func explainLibrary(name, root string) string {
	importer := &native.File{Binary: wire.Binary{
		Machine: runtime.GOARCH,
		Imports: []wire.Import{{Name: name}},
	}}
	loader := native.NewLoader(root, os.Getenv("LD_LIBRARY_PATH"))
	if dir := dirWith(root, name); dir != "" {
		loader.LibraryPath = append(loader.LibraryPath, dir)
	}

	var flags []string
	for _, f := range loader.Resolve([]*native.File{importer}).Libraries {
		if f.Name == name || f.Own || !slices.Contains(native.CommonLibraries, f.Name) {
			flags = append(flags, inputFlag(f.Path, libraryDir+"/"+f.Name))
		}
	}

	text := "the program could not load the shared library " + name
	if len(flags) == 0 {
		return hint.Add(text, "load a module of the site that has it: add --set 'setup=module load NAME'")
	}
	return hint.Add(text, "to send it from this machine, add "+strings.Join(flags, " ")+" --env LD_LIBRARY_PATH="+libraryDir)
}

// dirWith returns the first directory below root that has a file with the given name, or "".
func dirWith(root, name string) (dir string) {
	examined := 0
	filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // unreadable directories are skipped
		examined++
		switch {
		case err != nil: // skip an unreadable entry
		case examined > maxExamined:
			return fs.SkipAll
		case d.IsDir() && file != root && (d.Name()[0] == '.' || project.IsResults(file)):
			return fs.SkipDir
		case d.Name() == name:
			dir = filepath.Dir(file)
			return fs.SkipAll
		}
		return nil
	})
	return dir
}

// explainFonts returns the warning about a host without a configuration for Fontconfig. Its hint sends the
// configuration of this machine, and the directory of its default font.
func explainFonts() string {
	const (
		text   = "the host has no font configuration"
		config = "/etc/fonts/fonts.conf"
	)
	font, err := tool.Runner{}.Query(context.Background(), "", "fc-match", "--format", "%{file}")
	if _, statErr := os.Stat(config); err != nil || statErr != nil || font == "" {
		return hint.Add(text, "run the program in an image that has fonts: add --image NAME")
	}

	// The standard configuration searches $XDG_DATA_HOME/fonts.
	return hint.Add(text, "to send fonts from this machine, add "+strings.Join([]string{
		inputFlag(config, fontDir+"/fonts.conf"),
		inputFlag(filepath.Dir(font), fontDir+"/fonts"),
		"--env FONTCONFIG_PATH=" + fontDir,
		"--env XDG_DATA_HOME=" + fontDir,
	}, " "))
}
