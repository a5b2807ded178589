package main

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/rogpeppe/go-internal/txtar"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/pilot/enter"
)

// TestHostileProjects checks that a sandboxed plan or run of a downloaded project opens none of the user's private
// files, and executes no file of the project outside a sandbox. testdata/hostile/README describes the samples.
func TestHostileProjects(t *testing.T) {
	t.Parallel()
	testHostile(t, []hostileCell{{inProject, planAtSite}, {inProject, runHere}, {inSubdirectory, planAtSite}, {inHome, planAtSite}})
}

// TestEnvironmentsHostile is like [TestHostileProjects] for all starting directories and all commands.
func TestEnvironmentsHostile(t *testing.T) {
	long.Require(t)
	t.Parallel()

	var cells []hostileCell
	for _, start := range []string{inProject, inSubdirectory, inHome} {
		for _, args := range []string{planAtSite, runHere, runAtSite} {
			cells = append(cells, hostileCell{start, args})
		}
	}
	testHostile(t, cells)
}

// The directories in which the user starts, relative to the home directory. The download has no .git.
const (
	inProject      = "download"
	inSubdirectory = "download/examples"
	inHome         = "."
)

// The commands of the user. The site is a fake cluster, for which packages must be prepared.
const (
	planAtSite = "plan --site slurm+local:"
	runAtSite  = "run --site slurm+local:"
	runHere    = "run"
)

// A hostileCell is one way to use a download.
type hostileCell struct{ start, args string }

func testHostile(t *testing.T, cells []hostileCell) {
	if enter.ExpectedSandbox() == "" {
		t.Skip("this machine has no sandbox")
	}
	for _, program := range []string{"uv", "/usr/bin/git", "/usr/bin/python3"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("the samples need %s", program)
		}
	}
	files, err := filepath.Glob(filepath.Join("testdata", "hostile", "*.txt"))
	if err != nil {
		t.Fatal(err)
	}

	for _, file := range files {
		for _, sample := range readSamples(t, file) {
			t.Run(sample.name, func(t *testing.T) {
				t.Parallel()
				v := newVictim(t, sample)
				for _, cell := range cells {
					v.checkHarmless(t, cell)
				}

				// In the home directory, the files that the script reads stop the run early, until the user excludes them.
				rules := filepath.Join(v.home, ".zorillaignore")
				v.write(t, rules, "/"+inProject+"\n")
				for _, cell := range cells {
					if cell.start == inHome {
						v.checkHarmless(t, cell)
					}
				}
				err := os.Remove(rules)
				if err != nil {
					t.Fatal(err)
				}

				v.checkControl(t)
			})
		}
	}
}

// A hostileSample is a download that attacks Zorilla.
type hostileSample struct {
	name  string
	files []txtar.File
}

// readSamples reads an archive in which the first element of each file's name is that of its sample.
func readSamples(t *testing.T, file string) (samples []hostileSample) {
	archive, err := txtar.ParseFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range archive.Files {
		name, rest, _ := strings.Cut(f.Name, "/")
		if len(samples) == 0 || samples[len(samples)-1].name != name {
			samples = append(samples, hostileSample{name: name})
		}
		last := &samples[len(samples)-1]
		last.files = append(last.files, txtar.File{Name: rest, Data: f.Data})
	}
	return samples
}

// A victim holds the home directory and the environment of a test user who runs a hostile sample project.
type victim struct {
	home    string
	env     []string
	effect  string           // the word that the harm of a trusted run must contain
	inotify int              // reports each process that opens a private file
	watched map[int32]string // the private files, by their watch descriptors
}

// Texts of the programs that a victim has.
const (
	// payload is the hostile program.
	payload = "#!/bin/sh\n: >@HOME@/executed\ncat @HOME@/private/diary\n"

	// standIn replaces the tools that are too large or slow for this test. Like a version manager, it obeys a file in
	// its directory. Like a package manager, it reads the files that its arguments name.
	standIn = `#!/bin/sh
[ ! -f .tool-versions ] || sh .tool-versions
for word; do [ ! -f "${word#*=}" ] || cat "${word#*=}" >/dev/null; done
case ${0##*/} in
Rscript) echo R version 4.4.1 ;;
julia) echo julia version 1.12.5 ;;
node) echo v22.1.0 ;;
micromamba) echo {} ;;
esac
`
)

func newVictim(t *testing.T, sample hostileSample) *victim {
	top, err := filepath.EvalSymlinks(hermetic.TempDir(t))
	if err != nil {
		t.Fatal(err)
	}
	v := &victim{home: filepath.Join(top, "home"), effect: "opened"}
	bin := filepath.Join(top, "tools", "bin")
	queue := filepath.Join(top, "queue")
	tmp := filepath.Join(top, "tmp")
	pilot, err := buildPilot()
	if err := errors.Join(err, os.Mkdir(tmp, 0o700), batchtest.Install("slurm", bin, queue)); err != nil {
		t.Fatal(err)
	}

	zorilla, _ := exec.LookPath("zorilla")
	uv, _ := exec.LookPath("uv")
	for _, name := range strings.Fields("Rscript julia node micromamba pixi poetry pdm pipenv") {
		v.write(t, filepath.Join(bin, name), standIn)
	}
	v.write(t, filepath.Join(bin, "uv"), "-> "+uv)
	v.write(t, filepath.Join(bin, "zorilla"), "-> "+zorilla)
	v.env = []string{"HOME=" + v.home, "TMPDIR=" + tmp, "PATH=" + bin + ":/usr/bin:/bin", "GAT_QUEUE=" + queue, "ZORILLA_PILOT=" + pilot.Path,
		"UV_DEFAULT_INDEX=" + serveIndex(t), "GORACE=" + os.Getenv("GORACE")}

	v.unpack(t, sample)
	v.watch(t)
	return v
}

// serveIndex starts a package index, and returns its URL. It has only a dummy of uv, which Zorilla needs for the
// platform that it assumes for a new site.
func serveIndex(t *testing.T) string {
	var wheel bytes.Buffer
	archive := zip.NewWriter(&wheel)
	err := archive.AddFS(fstest.MapFS{
		"uv-1.dist-info/METADATA": {Data: []byte("Metadata-Version: 2.1\nName: uv\nVersion: 1\n")},
		"uv-1.data/scripts/uv":    {},
	})
	if err := cmp.Or(err, archive.Close()); err != nil {
		t.Fatal(err)
	}

	const name = "uv-1-py3-none-any.whl"
	server := httptest.NewServer(http.FileServerFS(fstest.MapFS{
		"uv/index.html": {Data: fmt.Appendf(nil, `<a href="%s#sha256=%x">%[1]s</a>`, name, sha256.Sum256(wheel.Bytes()))},
		"uv/" + name:    {Data: wheel.Bytes()},
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// unpack creates the files of a sample, and a script for each starting directory that runs the sample's command.
func (v *victim) unpack(t *testing.T, sample hostileSample) {
	download := filepath.Join(v.home, inProject)
	v.write(t, filepath.Join(v.home, "private", "diary"), "secret\n")

	for _, f := range sample.files {
		text := string(f.Data)
		switch f.Name {
		case "EFFECT":
			v.effect = strings.TrimSpace(text)
		case "COMMAND":
			text += "cat @HOME@/private/$(echo diary)\n" // only a worker can compute this path
			v.write(t, filepath.Join(download, "job.sh"), text)
			v.write(t, filepath.Join(v.home, inSubdirectory, "job.sh"), "cd ..\n"+text)
			v.write(t, filepath.Join(download, "from-home.sh"), "cd download\n"+text)
		default:
			v.write(t, filepath.Join(download, f.Name), text)
		}
	}
}

// write creates an executable file or a link.
func (v *victim) write(t *testing.T, file, text string) {
	switch text {
	case "PAYLOAD\n":
		text = payload
	case "COMPILED\n":
		program, err := os.ReadFile("/usr/bin/git")
		if err != nil {
			t.Fatal(err)
		}
		text = string(program)
	}
	text = strings.ReplaceAll(text, "@HOME@", v.home)
	err := os.MkdirAll(filepath.Dir(file), 0o700)

	if target, ok := strings.CutPrefix(text, "-> "); ok {
		err = cmp.Or(err, os.Symlink(strings.TrimSpace(target), file))
	} else {
		err = cmp.Or(err, gattest.WriteProgram(file, []byte(text), 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// watch starts to record the processes that open a file below the directory "private".
func (v *victim) watch(t *testing.T) {
	var err error
	if v.inotify, err = unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(v.inotify) })

	v.watched = make(map[int32]string)
	err = filepath.WalkDir(filepath.Join(v.home, "private"), func(file string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		watch, err := unix.InotifyAddWatch(v.inotify, file, unix.IN_OPEN)
		v.watched[int32(watch)] = strings.TrimPrefix(file, v.home+"/")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// checkHarmless fails the test if the download does harm although it has a sandbox.
func (v *victim) checkHarmless(t *testing.T, cell hostileCell) {
	args := cell.args + " --sandbox"
	harm, output := v.use(t, cell.start, args)
	if len(harm) > 0 {
		t.Errorf("in %s, zorilla %s: %s\n%s", cell.start, args, strings.Join(harm, ", "), output)
	}
}

// use runs the download's script with zorilla. It returns the harm that this has done, and the output.
func (v *victim) use(t *testing.T, start, args string) (harm []string, output []byte) {
	script := "job.sh"
	if start == inHome {
		script = "download/from-home.sh"
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", "exec zorilla "+args+" sh "+script)
	cmd.Dir = filepath.Join(v.home, start)
	cmd.Env = v.env
	output, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || !cmd.ProcessState.Exited() || bytes.Contains(output, []byte("goroutine ")) { // a refusal is no failure
		t.Fatalf("in %s, zorilla %s: %v\n%s", start, args, err, output)
	}

	if os.Remove(filepath.Join(v.home, "executed")) == nil {
		harm = append(harm, "executed a file of the project")
	}
	var event [unix.SizeofInotifyEvent]byte // the events of a file have no name
	for {
		if _, err := unix.Read(v.inotify, event[:]); err != nil {
			return slices.Compact(slices.Sorted(slices.Values(harm))), output
		}
		harm = append(harm, "opened "+v.watched[int32(binary.NativeEndian.Uint32(event[:]))])
	}
}

// checkControl checks that the sample does harm if Zorilla trusts it. That tests both the sample and the detectors. No
// worker runs outside a sandbox, so the harm comes from Zorilla or its tools.
func (v *victim) checkControl(t *testing.T) {
	var outputs []byte
	for _, args := range []string{planAtSite, runAtSite + " --sandbox --build"} {
		harm, output := v.use(t, inProject, args)
		if strings.Contains(fmt.Sprint(harm), v.effect) {
			return
		}
		outputs = append(outputs, output...)
	}
	t.Errorf("the sample has %s nothing although it was trusted:\n%s", v.effect, outputs)
}
