package image

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An Entry says how commands start in a container, as with "docker run".
type Entry struct {
	// Words precede the arguments. They work in any directory, because the image's files have absolute paths.
	Words []string
	// RunsCommands is set if Words is empty, or is known to run its arguments as a command. An entry point that
	// activates an environment does that.
	RunsCommands bool

	// Default is the command if there are no arguments. It may be empty.
	Default []string
	// Dir is the directory in which Default starts. Empty means that it works in any directory.
	Dir string
}

// Entry returns the entry point of the image whose files are in root. Override replaces the image's
// entry point and default command, unless it is empty. An override of one empty string removes them.
func (c Config) Entry(root fs.FS, override []string) Entry {
	files := unpacked{root: root, workDir: path.Join("/", c.WorkingDir)}
	words := c.Entrypoint
	cmd := c.Cmd
	switch {
	case len(override) > 0:
		words = override
		cmd = nil
	case slices.Equal(words, []string{sifRunscript}):
		words, cmd = parseRunscript(files.read(sifRunscript))
	}
	if slices.Equal(words, []string{""}) { // a Dockerfile can also remove the entry point in this way
		words = nil
	}

	e := Entry{Words: files.locate(words), Default: files.locate(slices.Concat(words, cmd))}
	e.RunsCommands = len(words) == 0 || files.runsCommands(e.Words, cmd)
	if files.workDir != "/" && len(override) == 0 {
		e.Default = slices.Concat(words, cmd)
		e.Dir = files.workDir
	}
	return e
}

// unpacked gives access to the files of an image by their paths in a container.
type unpacked struct {
	root    fs.FS
	workDir string // the base of relative paths
}

// read returns the content of the small file at an absolute path, or "" if it cannot be read.
func (u unpacked) read(file string) string {
	data, _ := disk.ReadSmall(u.root, relative(file)) // a large program is not a script
	return string(data)
}

// locate returns a command in which the relative paths of the image's files are absolute. A word without a slash must
// name a regular file, because a subcommand often has the name of a directory.
func (u unpacked) locate(command []string) []string {
	located := slices.Clone(command)
	for i, word := range command {
		option := ""
		name := word
		if key, value, ok := strings.Cut(word, "="); ok {
			option = key + "="
			name = value
		}
		hasSlash := strings.Contains(name, "/")
		if path.IsAbs(name) || (i == 0 && !hasSlash) {
			continue
		}

		file := path.Join(u.workDir, name)
		if info, err := fs.Stat(u.root, relative(file)); err == nil && (hasSlash || !info.IsDir()) {
			located[i] = option + file
		}
	}
	return located
}

// runsArguments matches shell code that runs its arguments as a command, such as exec "$@".
var runsArguments = lazyregexp.New(`(?m)(?:^|[;&|]|\b(?:exec|eval|then|else|(?:gosu|su-exec) +\S+|run .*-\S+(?: +\S+)?) |\s-- ) *"?\$\{?[@*]`)

// runsCommands reports whether an entry point runs its arguments as a command. If it misses one, the entry point gets
// the arguments as the user typed them, as with Docker.
func (u unpacked) runsCommands(words, cmd []string) bool {
	last := words[len(words)-1]
	switch {
	case last == "-c":
		return false
	case slices.Contains([]string{"--", "env", "tini", "dumb-init"}, path.Base(last)):
		return true
	case path.Base(words[0]) == "env" && strings.Contains(last, "="):
		return true
	case len(cmd) > 0 && slices.Contains([]string{"sh", "bash"}, path.Base(cmd[0])):
		return true
	case slices.ContainsFunc(words, runsArguments.MatchString):
		return true
	}

	for _, dir := range []string{"/", "/usr/local/bin", "/usr/bin"} {
		if script := u.read(path.Join(dir, last)); strings.HasPrefix(script, "#!") {
			return runsArguments.MatchString(script)
		}
	}
	return false
}

// In the runscript of a SIF file that was built from a container image, a line has a list of words in double quotes.
var (
	ociSetting = lazyregexp.New(`(?ms)^OCI_(ENTRYPOINT|CMD)='((?:[^']|'"'"')*)'$`)
	ociWord    = lazyregexp.New(`(?s)"((?:[^"\\]|\\.)*)"`)
	ociEscape  = lazyregexp.New(`(?s)\\(.)`)
)

// parseRunscript returns the entry point and the default command that the runscript of a SIF file stands for. A
// runscript that Apptainer has generated is not run, because it expands the arguments a second time.
func parseRunscript(script string) (words, cmd []string) {
	settings := ociSetting.FindAllStringSubmatch(script, -1)
	if len(settings) == 0 && !strings.Contains(script, "There is no runscript defined") {
		return []string{sifRunscript}, nil
	}

	lists := make(map[string][]string)
	for _, setting := range settings {
		for _, word := range ociWord.FindAllStringSubmatch(strings.ReplaceAll(setting[2], `'"'"'`, "'"), -1) {
			lists[setting[1]] = append(lists[setting[1]], ociEscape.ReplaceAllString(word[1], "$1"))
		}
	}
	return lists["ENTRYPOINT"], lists["CMD"]
}
