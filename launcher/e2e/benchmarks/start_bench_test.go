package benchmarks_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// container is the table's row for a task in an image. The target is a fifth of Apptainer's time.
func (t *tableRun) container(b *testing.B) []timing {
	apptainer, err := testbed.TryConda(b, "apptainer", "apptainer")
	archive := e2e.DebianImage(b)
	h := t.newStartHost(b)
	list := []contender{{zorilla, h.withZorilla("--image", archive)}}
	if t.have(b, "Apptainer", err, filepath.Join(apptainer, "bin", "apptainer"), "--version") {
		// Apptainer starts a directory faster than a SIF file, which it must mount or unpack first.
		data, err := os.ReadFile(archive)
		must(b, err)
		must(b, h.host.WriteFile("/tmp/image.tar", data, 0o644))
		program := "PATH=" + apptainer + "/bin:$PATH apptainer"
		h.shell(program + " build --sandbox /tmp/image docker-archive:/tmp/image.tar")
		list = append(list, contender{"Apptainer", h.loop(20, program+" exec /tmp/image")})
	}
	return compete(b, 5, list)
}

// sandbox is the table's row for a task in a sandbox. The target is 1.2 times the time of bubblewrap.
func (t *tableRun) sandbox(b *testing.B) []timing {
	const bubblewrap = "bwrap --unshare-all --die-with-parent --ro-bind /usr /usr --ro-bind /etc /etc --ro-bind /opt /opt --ro-bind /sys /sys " +
		"--symlink usr/bin /bin --symlink usr/lib /lib --symlink usr/lib64 /lib64 --proc /proc --dev /dev --tmpfs /tmp --bind $HOME $HOME"
	installed := t.debian(b, "bubblewrap", "bubblewrap")
	h := t.newStartHost(b)
	list := []contender{{zorilla, h.withZorilla("--sandbox")}}
	if installed {
		list = append(list, contender{"bubblewrap", h.loop(startTasks, bubblewrap)})
	}
	return compete(b, 5, append(list, contender{"Zorilla without a sandbox", h.withZorilla()}))[:len(list)]
}

const (
	startTasks = 400
	// clock is the command of each task. The difference between the first and the last output excludes the
	// start of the run, and the transfer and unpacking of an image.
	clock = "date +%s%N"
)

// A startHost runs tasks one after another, as an ordinary user.
type startHost struct {
	*programs
	b     *testing.B
	bench *e2e.Bench
	host  *testbed.Host
}

func (t *tableRun) newStartHost(b *testing.B) *startHost {
	net := testbed.OddHosts(b, testbed.Oddity{Name: "host", Setup: testbed.EnlargeScratch}).Net
	return &startHost{programs: t.programs, b: b, bench: e2e.NewBenchIn(b, net), host: net.Host("host")}
}

func (h *startHost) shell(script string) string {
	ctx, cancel := context.WithTimeout(h.b.Context(), commandTimeout)
	defer cancel()
	printed, err := h.host.ExecAs(ctx, h.host.User, "sh", "-ec", script)
	must(h.b, err)
	return string(printed)
}

func (h *startHost) withZorilla(flags ...string) func() time.Duration {
	sites := filepath.Join(h.b.TempDir(), "sites.toml")
	must(h.b, os.WriteFile(sites, fmt.Appendf(nil, "[site.host]\nurl = %q\nslots = 1\nuse = \"all\"\n", h.bench.URL(h.host)), 0o600))
	n := scaled(startTasks)
	args := slices.Concat([]string{"--sites", sites, "--dir", "none", "--array", fmt.Sprint("1-", n)}, flags, strings.Fields(clock))
	return func() time.Duration {
		cmd := h.run(h.b, h.bench, args...)
		cmd.Env = append(cmd.Env, "XDG_CACHE_HOME="+h.bench.Dir)
		return h.perTask(n, output(h.b, cmd))
	}
}

// loop runs the tasks in a shell loop, each with the given command in front.
func (h *startHost) loop(tasks int, starter string) func() time.Duration {
	n := scaled(tasks)
	return func() time.Duration {
		return h.perTask(n, h.shell(fmt.Sprintf("for i in $(seq %d); do %s %s; done", n, starter, clock)))
	}
}

// perTask returns the mean time between n tasks, given their output.
func (h *startHost) perTask(n int, printed string) time.Duration {
	times := slices.Sorted(strings.FieldsSeq(printed))
	if len(times) != n {
		h.b.Fatalf("got the output of %d tasks, want %d", len(times), n)
	}
	first, err1 := strconv.ParseInt(times[0], 10, 64)
	last, err2 := strconv.ParseInt(times[n-1], 10, 64)
	must(h.b, cmp.Or(err1, err2))
	return time.Duration(last-first) / time.Duration(n-1)
}
