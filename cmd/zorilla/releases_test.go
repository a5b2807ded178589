package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// releasesDir has the files that releases have written, the script that records them, and the scripts that open them.
var releasesDir = filepath.Join("testdata", "releases")

// The directories of the machine of record.sh.
var (
	recordedRoot = "/home/me/" + strings.Repeat("x", 151)
	recordedBase = "/tmp/zorilla-61377"
)

// A recordedFile is a member of a release's archive.
type recordedFile struct {
	*tar.Header
	data []byte
}

// readReleases returns the files of each release.
func readReleases(t *testing.T) map[string][]recordedFile {
	archives, err := filepath.Glob(filepath.Join(releasesDir, "*.tar.gz"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("%d archives: %v", len(archives), err)
	}

	releases := make(map[string][]recordedFile)
	for _, archive := range archives {
		files, err := readArchive(archive)
		if err != nil {
			t.Fatalf("%s: %v", archive, err)
		}
		releases[strings.TrimSuffix(filepath.Base(archive), ".tar.gz")] = files
	}
	return releases
}

func readArchive(name string) (files []recordedFile, err error) {
	packed, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	plain, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}

	for r := tar.NewReader(plain); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		data, err := io.ReadAll(r)
		if err != nil {
			return nil, err
		}
		files = append(files, recordedFile{header, data})
	}
}

// TestReleases opens what each release has stored. Each script is named after a kind of run of record.sh, and starts
// in the project of that run. The condition [NAME] is true for the release of that name.
func TestReleases(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the records of runs on Linux")
	releases := readReleases(t)
	for release, files := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			p := params(t, releasesDir)
			setup := p.Setup
			p.Setup = func(env *testscript.Env) error { return errors.Join(setup(env), restore(env, files)) }

			condition := p.Condition
			p.Condition = func(name string) (bool, error) {
				if releases[name] != nil {
					return name == release, nil
				}
				return condition(name)
			}
			p.Cmds["opens"] = cmdOpens
			testscript.Run(t, p)
		})
	}
}

// restore makes the files of the script's kind of run look as if this machine had just written them.
func restore(env *testscript.Env, files []recordedFile) error {
	kind := strings.TrimPrefix(filepath.Base(env.WorkDir), "script-")
	padding := len(recordedRoot) - len(env.WorkDir) - 1
	if padding < 1 {
		env.T().Skip("the path of the temporary directory is too long")
	}
	if !slices.ContainsFunc(files, func(f recordedFile) bool { return f.Name == kind+"/" }) {
		env.T().Skip("the archive is older than this kind of run")
	}
	root := filepath.Join(env.WorkDir, strings.Repeat("x", padding))
	base := filepath.Join(env.Getenv("TMPDIR"), disk.BaseName(os.Getuid()))
	env.Cd = filepath.Join(root, kind, "project")
	env.Setenv("XDG_STATE_HOME", filepath.Join(root, kind, "state"))

	places := map[string]string{
		"project": env.Cd,
		"state":   env.Getenv("XDG_STATE_HOME"),
		"site":    base,
		"starts":  filepath.Join(env.WorkDir, "starts"),
	}
	destination := func(name string) string {
		parts := strings.Split(name, "/")
		if len(parts) < 2 || parts[0] != kind || places[parts[1]] == "" {
			return ""
		}
		return filepath.Join(places[parts[1]], path.Join(parts[2:]...))
	}

	for _, f := range files {
		to := destination(f.Name)
		if to == "" {
			continue
		}

		f.data = bytes.ReplaceAll(f.data, []byte(recordedRoot), []byte(root))
		if path.Base(f.Name) == "ledger.jsonl" {
			f.data = bytes.ReplaceAll(f.data, []byte(recordedBase), []byte(base))
			f.data = recordedMachine.ReplaceAll(f.data, nil)
			f.data = recordedExpiry.ReplaceAll(f.data, []byte(`"until":"2999-`))
		}

		var err error
		switch f.Typeflag {
		case tar.TypeDir:
			err = os.MkdirAll(to, f.FileInfo().Mode().Perm())
		case tar.TypeSymlink:
			err = os.Symlink(strings.ReplaceAll(f.Linkname, recordedRoot, root), to)
		case tar.TypeLink:
			err = os.Link(destination(f.Linkname), to)
		default:
			err = os.WriteFile(to, f.data, f.FileInfo().Mode().Perm())
			if err == nil && path.Base(f.Name) != "heartbeat" {
				err = os.Chtimes(to, f.ModTime, f.ModTime)
			}
		}
		if err != nil {
			return err
		}
	}

	// The time of a directory of waiting results is their expiry.
	waiting, err := filepath.Glob(filepath.Join(base, "results-*", "*"))
	for _, dir := range waiting {
		err = errors.Join(err, os.Chtimes(dir, time.Time{}, time.Now().Add(time.Hour)))
	}

	// No script may reach a host that happens to have the name of the recorded site.
	ssh := filepath.Join(env.WorkDir, ".ssh")
	return errors.Join(err, os.Mkdir(ssh, 0o700), os.WriteFile(filepath.Join(ssh, "config"), []byte("ProxyCommand false\n"), 0o600))
}

var (
	recordedMachine = regexp.MustCompile(`,"machine_id":\{[^}]*\}`)
	recordedExpiry  = regexp.MustCompile(`"until":"\d+-`)
)

// cmdOpens implements "opens DIR TEXT", which reads the run with the output directory DIR through each command that
// changes nothing. Its output must contain TEXT. The commands must also work without the state directory.
func cmdOpens(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: opens DIR TEXT")
	}
	out := args[0]
	run := func(want string, args ...string) {
		ts.Check(ts.Exec("zorilla", args...))
		if !strings.Contains(ts.ReadFile("stdout"), want) {
			ts.Fatalf("the output of zorilla %q lacks %q", args, want)
		}
	}
	view := func() {
		run(args[1], "logs", out)
		run(`"run":`, "report", "--json", out)
	}

	run(`"run":`, "ps", "--json")
	if warnings := ts.ReadFile("stderr"); warnings != "" {
		ts.Fatalf("zorilla ps warns: %s", warnings)
	}
	run("", "clean", "--dry-run")
	view()
	run(`"sites"`, "receipt", "--json", out)

	state := ts.Getenv("XDG_STATE_HOME")
	ts.Setenv("XDG_STATE_HOME", state+"-lost")
	view()
	if receipts, _ := filepath.Glob(ts.MkAbs(filepath.Join(out, "runs", "*", "receipt.json"))); len(receipts) > 0 {
		run(`"sites"`, "receipt", "--json", out)
	} else { // the first three releases stored none for the job of a session
		cmdStatus(ts, false, []string{"2", "zorilla", "receipt", out})
	}

	starts := ts.ReadFile(filepath.Join(ts.Getenv("WORK"), "starts"))
	cmdStatus(ts, false, []string{"2", "zorilla", "rerun", "--all"})
	if ts.ReadFile("stderr") == "" || ts.ReadFile(filepath.Join(ts.Getenv("WORK"), "starts")) != starts {
		ts.Fatalf("zorilla rerun gives no reason for its refusal, or has started the program")
	}
	ts.Setenv("XDG_STATE_HOME", state)
}

// The fields for a streamed pipe are optional, so their formats have no new version. A reader that missed them would take
// the job for one without input.
func TestReleasesWithStreamedPipe(t *testing.T) {
	t.Parallel()
	checked := 0
	for release, files := range readReleases(t) {
		for _, f := range files {
			if !strings.HasPrefix(f.Name, "piped/state/") {
				continue
			}
			switch path.Base(f.Name) {
			case "saved-keys":
				checked++
				if !hasStreamingJob(t, f.data) {
					t.Errorf("%s: no job in %s streams its input", release, f.Name)
				}
			case "events.jsonl":
				checked++
				if !slices.ContainsFunc(bytes.Split(f.data, []byte("\n")), isPipedSubmission) {
					t.Errorf("%s: no event in %s reports the pipe", release, f.Name)
				}
			}
		}
	}
	if checked < 2 {
		t.Error("no archive has the keys and the events of a run with a pipe")
	}
}

func hasStreamingJob(t *testing.T, data []byte) bool {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "saved-keys"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := record.ReadKeys(dir)
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(keys.Runs(), func(run string) bool { return keys.Jobs[run].StreamsStdin })
}

func isPipedSubmission(line []byte) bool {
	event, err := record.DecodeEvent(line)
	submitted, _ := event.Data.(record.JobSubmitted)
	return err == nil && submitted.Piped
}

// The present version of each format must occur in an archive, so that later releases are tested with it.
func TestReleasesHaveEachFormat(t *testing.T) {
	t.Parallel()
	formats := map[string]int{ // by a pattern for the last two elements of a file's path
		"*/ledger.jsonl":          stored.Ledger,
		"*/events.jsonl":          stored.Events,
		"*/operations.jsonl":      stored.Operations,
		"*/overlay.json":          stored.Overlay,
		"*/saved-keys":            stored.Keys,
		"*/inputs.gob":            stored.Inputs,
		"*/inplace.gob":           stored.InPlace,
		"placed/*.gob":            stored.Placed,
		"*/report.json":           stored.Report,
		"*/run.json":              stored.Provenance,
		"*/receipt.json":          stored.Receipt,
		"*/spec.json":             stored.Request,
		"*/request.json":          stored.Seal,
		"runs/in-place.json":      stored.History,
		"runs/tasks.jsonl":        stored.Tasks,
		"runs/result-files.jsonl": stored.ResultFiles,
		"*/bundle-*":              stored.Results,
	}

	version := regexp.MustCompile(`\A\{\s*"v": ?(\d+)|\nzorilla format (\d+)\n\z`)
	for _, files := range readReleases(t) {
		for _, f := range files {
			found := version.FindSubmatch(f.data)
			for pattern, present := range formats {
				matches, _ := path.Match(pattern, path.Join(path.Base(path.Dir(f.Name)), path.Base(f.Name)))
				if matches && found != nil && string(found[1])+string(found[2]) == strconv.Itoa(present) {
					delete(formats, pattern)
				}
			}
		}
	}
	for pattern, present := range formats {
		t.Errorf("no archive has version %d of %s: add one with %s", present, pattern, filepath.Join(releasesDir, "record.sh"))
	}
}
