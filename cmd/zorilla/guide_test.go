package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"
	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/docs"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// A document is a Markdown file of the repository.
type document struct {
	path   string
	prose  string // the text outside code blocks
	blocks []codeBlock
}

type codeBlock struct {
	language string
	option   string // see package docs
	text     string
}

var fence = regexp.MustCompile("(?ms)^```(\\w*) ?(\\S*)\n(.*?)^```$")

func readDocument(t *testing.T, path string) document {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	d := document{path: path, prose: fence.ReplaceAllString(string(data), "")}
	for _, m := range fence.FindAllStringSubmatch(string(data), -1) {
		d.blocks = append(d.blocks, codeBlock{m[1], m[2], m[3]})
	}
	return d
}

// readDocuments returns the README, the pages of the guide, and the files that match further patterns.
func readDocuments(t *testing.T, patterns ...string) (list []document) {
	t.Helper()
	for _, pattern := range append(patterns, "../../README.md", "docs/*.md") {
		paths, err := filepath.Glob(pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("%s matches no file: %v", pattern, err)
		}
		for _, path := range paths {
			list = append(list, readDocument(t, path))
		}
	}
	return list
}

// TestGuideCommands runs the command blocks of each page in order, in one shell, as a reader would.
func TestGuideCommands(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil || runtime.GOOS != "linux" {
		t.Skip("needs Linux and Python")
	}
	for _, d := range readDocuments(t) {
		script := pageScript(t, d)
		isPartial := !mayDownload() && slices.ContainsFunc(d.blocks, func(b codeBlock) bool { return strings.HasPrefix(b.option, "needs=") })
		if script == "" && !isPartial {
			continue
		}
		t.Run(strings.TrimSuffix(filepath.Base(d.path), ".md"), func(t *testing.T) {
			t.Parallel()
			home := hermetic.TempDir(t)
			dir := filepath.Join(home, "project")
			if err := os.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			if name := filepath.Base(d.path); name != "README.md" && name != "tutorial.md" {
				writeProject(t, dir)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, "sh", "-exc", script)
			cmd.Dir = dir
			cmd.WaitDelay = 10 * time.Second
			cmd.Env = readerEnv(t, home)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", d.path, err, out)
			}
			if isPartial {
				t.Skip("the other blocks download packages: set ZORILLA_TESTBED=install")
			}
		})
	}
}

// TestGuideDeletesCache checks that each command which the guide gives for deleting the cache removes installed
// packages. They are read-only, which stops everyone but root.
func TestGuideDeletesCache(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the guide names the cache directory of Linux")
	page, _ := docs.Page("runs")
	_, section, _ := strings.Cut(page, "\n## Delete the caches\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := fence.FindAllStringSubmatch(section, -1)
	if len(blocks) == 0 {
		t.Fatal("runs.md has no commands that delete the caches")
	}

	for _, block := range blocks {
		script := block[3]
		home := hermetic.TempDir(t)
		tree := installPackages(t, filepath.Join(home, ".cache", "zorilla", "packages"))

		cmd := exec.CommandContext(t.Context(), "sh", "-exc", script)
		cmd.Dir = home
		cmd.Env = readerEnv(t, home)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		if _, err := os.Stat(tree); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("want no %s, got the error %v after:\n%s", tree, err, script)
		}
	}
}

// installPackages installs one file in a package cache, as a pilot on this machine does. It returns the
// installation's directory.
func installPackages(t *testing.T, cache string) string {
	t.Helper()
	dir, err := software.InstallDir(cache)
	if err != nil {
		t.Fatal(err)
	}
	store := install.Store{Dir: dir}
	place, err := store.Open(t.Context(), "packages")
	if err != nil {
		t.Fatal(err)
	}
	defer place.Close()

	recipe := &install.Recipe{Steps: []install.Step{{Argv: []string{install.Tree}}}}
	err = place.Install(t.Context(), recipe, t.TempDir(), func(_ context.Context, argv, _ []string) error {
		return os.WriteFile(filepath.Join(argv[0], "module.py"), nil, 0o644)
	})
	if err != nil {
		t.Fatal(err)
	}
	return place.Tree()
}

// mayDownload reports whether tests may download packages.
func mayDownload() bool { return os.Getenv("ZORILLA_TESTBED") == "install" }

// readerEnv returns the environment of a new user with the given home directory.
func readerEnv(t *testing.T, home string) []string {
	return append(os.Environ(), "HOME="+home, "TMPDIR="+t.TempDir(), "XDG_STATE_HOME=", "XDG_CONFIG_HOME=",
		"XDG_CACHE_HOME=", "ZORILLA_PILOT=", "VIRTUAL_ENV=", "CONDA_PREFIX=")
}

// pageScript returns the commands of a page that can run on this machine.
func pageScript(t *testing.T, d document) string {
	var script strings.Builder
	for _, b := range d.blocks {
		program, conditional := strings.CutPrefix(b.option, "needs=")
		switch {
		case b.language != "sh", b.option == "remote", b.option == "manual":
		case b.option == "":
			script.WriteString(b.text)
		case b.option == "fails":
			script.WriteString(strings.TrimSpace(b.text) + " && exit 1\n")
		case !conditional:
			t.Errorf("%s: unknown option %q of a code block", d.path, b.option)
		case mayDownload():
			script.WriteString("if command -v " + program + "; then (\n" + b.text + "); fi\n")
		}
	}
	return script.String()
}

// writeProject writes the programs and data that the guide's commands mention.
func writeProject(t *testing.T, dir string) {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/guide/project.txt")
	if err != nil {
		t.Fatal(err)
	}
	if err := txtar.Write(archive, dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(dir, "count"), 0o755); err != nil {
		t.Fatal(err)
	}
}

func TestGuideLinks(t *testing.T) {
	t.Parallel()
	link := regexp.MustCompile(`\]\(([^)#]*)#?([^)]*)\)`)
	for _, d := range readDocuments(t, "../../.github/*.md", "../../examples/*/README.md") {
		for _, m := range link.FindAllStringSubmatch(d.prose, -1) {
			if strings.HasPrefix(m[1], "https://") {
				continue
			}
			target := d.path
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(d.path), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: broken link: %v", d.path, err)
			} else if m[2] != "" && !slices.Contains(anchors(readDocument(t, target)), m[2]) {
				t.Errorf("%s: %s has no section #%s", d.path, target, m[2])
			}
		}
	}
}

// anchors returns the anchors that GitHub generates for the headings of a document.
func anchors(d document) (list []string) {
	punctuation := regexp.MustCompile(`[^\w -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)`).FindAllStringSubmatch(d.prose, -1) {
		list = append(list, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return list
}

func TestGuideIndex(t *testing.T) {
	t.Parallel()
	index, _ := docs.Page(docs.Index)
	app := newApp(os.Stdout, os.Stderr)
	for _, topic := range docs.Topics() {
		if !strings.Contains(index, "["+topic+"]("+topic+".md)") {
			t.Errorf("the index does not list %s", topic)
		}
		if app.Command(topic) != nil {
			t.Errorf("the command %s hides the topic of that name", topic)
		}
	}
}

// TestGuideFirstWeek checks that the first section of the index has the tutorial and a few short pages. It counts
// words as wc does.
func TestGuideFirstWeek(t *testing.T) {
	t.Parallel()
	const maxPages, maxWords = 9, 1000

	index, _ := docs.Page(docs.Index)
	_, sections, _ := strings.Cut(index, "\n## ")
	first, _, _ := strings.Cut(sections, "\n## ")
	topics := regexp.MustCompile(`(?m)^- \[([a-z-]+)\]`).FindAllStringSubmatch(first, -1)
	if len(topics) == 0 || len(topics) > maxPages || topics[0][1] != "tutorial" {
		t.Fatalf("want at most %d pages, starting with the tutorial; the index begins with:\n%s", maxPages, first)
	}

	for _, m := range topics {
		page, _ := docs.Page(m[1])
		if words := len(strings.Fields(page)); words > maxWords {
			t.Errorf("%s.md has %d words, want at most %d; move details to a reference page", m[1], words, maxWords)
		}
	}
}

// TestGuideFlags checks the commands, flags, keys and topics that the documents mention, including those in
// blocks that cannot run here.
func TestGuideFlags(t *testing.T) {
	t.Parallel()
	app := newApp(os.Stdout, os.Stderr)
	span := regexp.MustCompile("`([^`\n]+)`")
	invocation := regexp.MustCompile(`(?m)(?:^|[ (])zorilla ([a-z][^#|;)\n]*)`)
	for _, d := range readDocuments(t) {
		var code []string
		for _, m := range span.FindAllStringSubmatch(d.prose, -1) {
			code = append(code, m[1])
		}
		for _, b := range d.blocks {
			if b.language == "sh" {
				code = append(code, b.text)
			}
		}
		for _, text := range code {
			if regexp.MustCompile(`^--?[a-z]`).MatchString(text) {
				checkFlags(t, d.path, &cli.Command{Name: "any command", Flags: allFlags(app.Commands)}, splitArguments(text))
			}
			for _, m := range invocation.FindAllStringSubmatch(text, -1) {
				checkInvocation(t, d.path, app, splitArguments(m[1]))
			}
		}
	}
}

// splitArguments splits a command line at spaces, except inside single quotes.
func splitArguments(line string) []string {
	return regexp.MustCompile(`('[^']*'|\S)+`).FindAllString(line, -1)
}

func allFlags(commands []*cli.Command) (flags []cli.Flag) {
	for _, c := range commands {
		flags = slices.Concat(flags, c.Flags, allFlags(c.Commands))
	}
	return flags
}

func checkInvocation(t *testing.T, path string, app *cli.Command, args []string) {
	t.Helper()
	names := 1
	if len(args) > 1 && findCommand(app, args[:2]) != nil {
		names = 2
	}
	c := findCommand(app, args[:names])
	switch {
	case c == nil:
		t.Errorf("%s: zorilla has no command %q", path, args[0])
	case c.Name == "help" && len(args) > 1 && args[1] != "TOPIC":
		if _, err := helpText(app, args[1:], 80); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	default:
		checkFlags(t, path, c, args[names:])
	}
}

// checkFlags checks the flags in args. For a command that runs a program, it stops at the program's name.
func checkFlags(t *testing.T, path string, c *cli.Command, args []string) {
	t.Helper()
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			return
		}
		if !strings.HasPrefix(args[i], "-") {
			if strings.Contains(c.UsageText, "COMMAND") {
				return
			}
			continue
		}
		name := strings.TrimLeft(args[i], "-")
		f := flagOf(c, name)
		if f == nil && name != "help" {
			t.Errorf("%s: %s has no flag %s", path, c.Name, args[i])
		}
		if f == nil || !takesValue(f) || i+1 == len(args) {
			continue
		}
		i++
		key, _, _ := strings.Cut(strings.Trim(args[i], "'"), "=")
		key = key[strings.LastIndex(key, ".")+1:]
		if _, ok := sites.LookupKey(key); name == "set" && key != "KEY" && !ok {
			t.Errorf("%s: a site has no key %q", path, key)
		}
	}
}

func TestGuideTOML(t *testing.T) {
	t.Parallel()
	for _, d := range readDocuments(t) {
		for _, b := range d.blocks {
			var err error
			switch {
			case b.language != "toml":
			case b.option == "policy":
				path := filepath.Join(t.TempDir(), "policy.toml")
				if err = os.WriteFile(path, []byte(b.text), 0o644); err == nil {
					_, err = policy.Read(path)
				}
			default:
				_, err = sites.Parse("sites.toml", []byte(b.text), provision.RulesOf(newCatalog()))
			}
			if err != nil {
				t.Errorf("%s: %v\n%s", d.path, err, b.text)
			}
		}
	}
}

// TestGuideMatchesSource checks that the guide's environment variables exist in the code, and that the topics
// which the code's messages recommend exist in the guide.
func TestGuideMatchesSource(t *testing.T) {
	t.Parallel()
	variable := regexp.MustCompile(`ZORILLA_[A-Z_]+`)
	topic := regexp.MustCompile(`zorilla help ([a-z-]+)["\x60,.]`)
	app := newApp(os.Stdout, os.Stderr)
	known := make(map[string]bool)
	root := os.DirFS("../..")
	err := fs.WalkDir(root, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(root, path)
		for _, name := range variable.FindAll(source, -1) {
			known[string(name)] = true
		}
		for _, m := range topic.FindAllSubmatch(source, -1) {
			if _, err := helpText(app, []string{string(m[1])}, 80); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range readDocuments(t) {
		for _, name := range variable.FindAllString(d.prose, -1) {
			if !known[name] {
				t.Errorf("%s: no code uses %s", d.path, name)
			}
		}
	}
}
