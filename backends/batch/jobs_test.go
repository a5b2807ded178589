package batch_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// A job's arguments, environment and directory arrive unchanged, whatever characters they contain.
func TestHostileJob(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	spec := gat.JobSpec{}
	for i, s := range hostile {
		spec.Env = append(spec.Env, fmt.Sprintf("GATTEST_%d=%s", i, s))
	}
	spec.Env = append(spec.Env, "odd-name=a b", "UID=77", "IFS=x", "PATH=/nowhere:/usr/bin:/bin")
	spec.Dir = filepath.Join(q.dir, "it's a $(dir)\n#$ -o x")
	if err := os.Mkdir(spec.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	for _, s := range hostile {
		want.WriteString(s + "\x00" + s + "\x00")
	}
	want.WriteString("a b\x00" + spec.Dir)
	got := q.sh(spec, `i=0
for a; do
	eval "v=\$GATTEST_$i; w=\${GATTEST_$i}"
	printf '%s\0%s\0' "$a" "$v"
	i=$((i + 1))
done
tr '\0' '\n' </proc/$$/environ | sed -n 's/^odd-name=//p' | tr -d '\n'
printf '\0%s' "$PWD"`, hostile...)
	if got != want.String() {
		g := strings.Split(got, "\x00")
		w := strings.Split(want.String(), "\x00")
		for i := range min(len(g), len(w)) {
			if g[i] != w[i] {
				t.Fatalf("text %d arrives as %q, want %q", i, g[i], w[i])
			}
		}
		t.Fatalf("%d texts arrive, want %d", len(g), len(w))
	}
}

// The job's GAT_ variables describe the resources that the scheduler granted.
func TestVariables(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	const show = `echo "$GAT_JOB $GAT_CORES $GAT_MEMORY $GAT_LEFT ${GAT_NODE-none}"`
	if got, want := q.sh(gat.JobSpec{}, show), "1 2 104857600 87000 none\n"; got != want {
		t.Errorf("the job's variables are %q, want %q", got, want)
	}
	if got, want := q.sh(gat.JobSpec{Resources: gat.Resources{Walltime: 10 * time.Minute}}, show), "2 2 104857600 600 none\n"; got != want {
		t.Errorf("with a wall time, the job's variables are %q, want %q", got, want)
	}
	out := filepath.Join(q.dir, "out")
	ids := q.submit(gat.JobSpec{Argv: []string{"/bin/sh", "-c", "echo $GAT_JOB"}, Count: 3, Stderr: out})
	for _, id := range ids {
		q.until(id, gat.Done)
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Fields(string(text))
	slices.Sort(got)
	if want := []string{string(ids[0]), string(ids[1]), string(ids[2])}; !slices.Equal(got, want) {
		t.Errorf("the tasks' values of GAT_JOB are %q, want %q", got, want)
	}
}

// The task of an array has its own job number, with which sites name its directories.
func TestJobNumber(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	if got, want := q.sh(gat.JobSpec{}, `echo "$GAT_JOB_NUMBER ${SLURM_JOB_ID-none}"`), "1 none\n"; got != want {
		t.Errorf("the job's numbers are %q, want %q", got, want)
	}
}

// Files are sent in the script and unpacked into a private directory, which is removed when the job ends.
func TestFiles(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	data := make([]byte, 200_000)
	rand.Read(data)
	scratch := filepath.Join(q.dir, "scratch dir")
	if err := os.Mkdir(scratch, 0o700); err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(q.dir, "out")
	id := q.submit(gat.JobSpec{
		Argv:   []string{"./tool", "boot"},
		Stderr: out,
		Stdin:  []byte("secret"),
		Env:    []string{"COPY=" + filepath.Join(q.dir, "copy")},
		Files: []gat.JobFile{
			{Name: "tool", Mode: 0o755, Data: []byte("#!/bin/sh\nls -ln | sed 1d | cut -c1-10; ls -ld . | cut -c1-10; pwd; cat; cat \"$1\" >\"$COPY\"; ls -A | wc -l; exit 5\n")},
			{Name: "boot", Mode: 0o600, Data: data},
		},
	})[0]
	st := q.until(id, gat.Failed)
	if st.Exit != 5 {
		t.Errorf("the job is %v, want exit status 5", st)
	}
	if got, err := os.ReadFile(filepath.Join(q.dir, "copy")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the file arrives with %d bytes (%v), want the %d sent", len(got), err, len(data))
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	if len(lines) < 5 || lines[0] != "-rw-------" || lines[1] != "-rwx------" || lines[2] != "drwx------" || !strings.HasPrefix(lines[4], "secret2") {
		t.Fatalf("unexpected job output %q", lines)
	}
	if _, err := os.Lstat(lines[3]); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the job's directory %s was not removed: %v", lines[3], err)
	}
}

// The status of a job whose working directory is missing includes the reason.
func TestNoDirectory(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	st := q.until(q.submit(gat.JobSpec{Argv: []string{"/bin/true"}, Dir: "/no/such"})[0], gat.Failed)
	golden.Check(t, "", st.Reason)
}

// Many jobs are one submission and one cancellation.
func TestManyJobs(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	q.Write(t, "hold", "")
	count := long.Amount(30, 200)
	ids := q.submit(gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}, Count: count, Name: "many"})
	if len(ids) != count || ids[0] != "1_1" || string(ids[count-1]) != fmt.Sprint("1_", count) {
		t.Fatalf("%d identifiers from %s to %s", len(ids), ids[0], ids[len(ids)-1])
	}
	found, err := q.Login.(gat.Finder).Find(t.Context(), "many", time.Time{})
	if err != nil || len(found) != count || found[1].ID != "1_2" {
		t.Fatalf("Find returned %d jobs, %v; want %d", len(found), err, count)
	}
	if err := q.Cancel(t.Context(), ids...); err != nil {
		t.Fatal(err)
	}
	q.Remove(t, "hold")
	q.until(ids[count-1], gat.Cancelled)
	all, err := q.Status(t.Context(), ids...)
	if err != nil {
		t.Fatal(err)
	}
	for _, st := range all {
		if st.State != gat.Cancelled {
			t.Errorf("a cancelled job is %v", st)
		}
	}
	s := q.ran("sbatch")
	c := q.ran("scancel")
	if s != 2 || c != 1 { // one sbatch call queries the version
		t.Errorf("%d sbatch and %d scancel, want 2 and 1", s, c)
	}
}

// Jobs of the shape Single are submitted individually, but with one remote command.
func TestSubmitWithoutArray(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	out := filepath.Join(q.dir, "out")
	ids := q.submit(gat.JobSpec{Argv: []string{"/bin/cat"}, Stdin: []byte("x\n"), Count: 3, Stderr: out, Resources: gat.Resources{Shape: gat.Single}})
	if !slices.Equal(ids, []gat.JobID{"1", "2", "3"}) {
		t.Fatalf("identifiers are %q", ids)
	}
	for _, id := range ids {
		q.until(id, gat.Done)
	}
	if got, err := os.ReadFile(out); err != nil || string(got) != "x\nx\nx\n" {
		t.Errorf("the jobs' output is %q, %v; want three lines", got, err)
	}
}

// A multi-node job runs its command once on each node, with its files.
func TestMulti(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	out := filepath.Join(q.dir, "out")
	id := q.submit(gat.JobSpec{Argv: []string{"/bin/sh", "./f"}, Stderr: out, Files: []gat.JobFile{{Name: "f", Mode: 0o600, Data: []byte("echo $GAT_JOB $GAT_NODE; exit 4\n")}},
		Resources: gat.Resources{Shape: gat.Multi, Nodes: 3}})[0]
	if st := q.until(id, gat.Failed, gat.Done); st.Exit != 4 {
		t.Errorf("the job is %v, want exit status 4", st)
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(strings.TrimSpace(string(text)), "\n")
	slices.Sort(got)
	if want := []string{"1 0", "1 1", "1 2"}; !slices.Equal(got, want) {
		t.Errorf("the nodes printed %q, want %q", got, want)
	}
}

// A script that exceeds the scheduler's size limit is not submitted.
func TestLongScript(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	data := make([]byte, 4<<20)
	rand.Read(data)
	_, err := q.Submit(t.Context(), gat.JobSpec{Argv: []string{"./f"}, Files: []gat.JobFile{{Name: "f", Mode: 0o700, Data: data}}})
	if gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != "shared" {
		t.Errorf("a long script: %v", err)
	}
}

// The site's own script size limit applies, whether it is below or above the default.
func TestSiteScriptLimit(t *testing.T) {
	t.Parallel()
	for limit, accepted := range map[string]bool{"200000": false, "300000": true, "8388608": true} {
		q := open(t, 0)
		q.Write(t, "hold", "")
		q.Write(t, "config", "SchedulerParameters     = bf_continue,max_script_size="+limit+",default_queue_depth=100\n")
		data := make([]byte, 200_000)
		if len(limit) > 6 {
			data = make([]byte, 5_000_000)
		}
		rand.Read(data)
		ids, err := q.Submit(t.Context(), gat.JobSpec{Argv: []string{"./f"}, Files: []gat.JobFile{{Name: "f", Mode: 0o700, Data: data}}})
		if (accepted && (err != nil || len(ids) != 1)) || (!accepted && (gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != "shared")) {
			t.Errorf("file of %d bytes, script limit %s: unexpected result %v", len(data), limit, err)
		}
		q.Cancel(t.Context(), ids...)
	}
}

// A file that nearly fills a script arrives unchanged.
func TestLargeFile(t *testing.T) {
	t.Parallel()
	q := open(t, 0)
	data := make([]byte, 3_000_000)
	rand.Read(data)
	if err := os.WriteFile(filepath.Join(q.dir, "copy"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	id := q.submit(gat.JobSpec{Argv: []string{"/bin/sh", "-c", "cmp f \"$COPY\""}, Env: []string{"COPY=" + filepath.Join(q.dir, "copy")}, Files: []gat.JobFile{{Name: "f", Mode: 0o600, Data: data}}})[0]
	if st := q.until(id, gat.Done, gat.Failed); st.State != gat.Done {
		t.Errorf("the job is %v", st)
	}
}
