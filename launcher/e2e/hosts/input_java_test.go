package hosts_test

import (
	"archive/zip"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

const helloJava = `public class Hello {
	public static void main(String[] args) throws Exception {
		System.out.println(System.getenv("ZORILLA_RANK") + " " + java.nio.file.Files.readString(java.nio.file.Path.of("/proc/sys/kernel/hostname")).strip() + " " + String.join("|", args));
	}
}
`

// classVersion returns the class file version of a Java release.
func classVersion(java int) uint16 { return uint16(44 + java) }

// jar creates a jar whose class prints its rank, host and arguments. The class file requires the given
// Java release.
func jar(b *e2e.Bench, java int) string {
	b.T.Helper()
	dir := b.T.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Hello.java"), []byte(helloJava), 0o600); err != nil {
		b.T.Fatal(err)
	}
	if out, err := exec.CommandContext(b.T.Context(), "javac", "--release", "17", "-d", dir, filepath.Join(dir, "Hello.java")).CombinedOutput(); err != nil {
		b.T.Fatalf("javac: %v\n%s", err, out)
	}
	class, err := os.ReadFile(filepath.Join(dir, "Hello.class"))
	if err != nil {
		b.T.Fatal(err)
	}
	binary.BigEndian.PutUint16(class[6:], classVersion(java))
	name := filepath.Join(dir, "hello.jar")
	f, err := os.Create(name)
	if err != nil {
		b.T.Fatal(err)
	}
	defer f.Close()
	w := zip.NewWriter(f)
	for _, file := range []struct {
		name string
		data []byte
	}{{"META-INF/MANIFEST.MF", []byte("Manifest-Version: 1.0\r\nMain-Class: Hello\r\n\r\n")}, {"Hello.class", class}} {
		e, err := w.Create(file.name)
		if err == nil {
			_, err = e.Write(file.data)
		}
		if err != nil {
			b.T.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		b.T.Fatal(err)
	}
	return name
}

// withoutJava removes Java from a host.
func withoutJava(t *testing.T, h *testbed.Host) {
	t.Helper()
	e2e.OnHost(t, h, "rm -rf /usr/lib/jvm/* /usr/bin/java /etc/alternatives/java")
}

func TestJar(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	plain := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 1\n", b.URL(farm.Plain))
	cluster := fmt.Sprintf("[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(farm.Bastion))
	args := []string{"a b", "$HOME"}

	r, _ := runAndCheckClean(b, workload.Job{App: jar(b, 17), Args: args, Workers: 3}, e2e.LocalSite+plain+cluster, nil)
	e2e.WantOK(t, r)
	usual := r.Report.Wall
	hosts := make(map[string]bool)
	for rank := range 3 {
		var got int
		var host string
		fmt.Sscan(b.Stdout(r, rank), &got, &host)
		if want := fmt.Sprintf("%d %s a b|$HOME\n", rank, host); b.Stdout(r, rank) != want {
			t.Errorf("rank %d printed %q, want %q", rank, b.Stdout(r, rank), want)
		}
		hosts[host] = true
	}
	if !hosts["plain"] || !hosts["inner1"] || len(hosts) != 3 {
		t.Errorf("ran on %v, want this machine, plain and inner1", hosts)
	}

	// No host has the required release. The error names the required release, the hosts, and the releases
	// that they have.
	r, _ = runAndCheckClean(b, workload.Job{App: jar(b, 99), Workers: 2}, plain+cluster, nil)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites {
		t.Errorf("outcome %q, exit %d; want sites, 3", r.Outcome, r.Exit)
	}
	e2e.WantError(t, r.Err, "site plain", "site cluster", "plain", "inner1", runtimes.ErrNoJava.Error(), " 99", " 17", "/bin/java")
	if r.Report.Wall > 20+2*usual {
		t.Errorf("the run took %.0f s to fail, but a successful run takes %.0f s", r.Report.Wall, usual)
	}

	// A worker on a host without Java restarts on another host.
	withoutJava(t, farm.Plain)
	r, events := runAndCheckClean(b, workload.Job{App: jar(b, 17), Workers: 2}, plain+cluster, nil)
	e2e.WantOK(t, r)
	for rank := range 2 {
		if got := b.Stdout(r, rank); !strings.HasPrefix(got, fmt.Sprintf("%d inner1 ", rank)) {
			t.Errorf("rank %d printed %q, want it from inner1", rank, got)
		}
	}
	var lost []string
	for _, e := range events {
		if w, ok := e.Data.(record.WorkerChanged); ok && w.State == record.WorkerLost {
			lost = append(lost, w.Site+": "+w.Reason)
		}
	}
	if text := strings.Join(lost, "\n"); !strings.HasPrefix(text, "plain: ") || !strings.Contains(text, runtimes.ErrNoJava.Error()) || strings.Contains(text, "cluster") {
		t.Errorf("workers were lost for the reasons %q, want only a missing Java at the site plain", text)
	}

	failsAlone(b, e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)), Mentions: []string{runtimes.ErrNoJava.Error(), " 17", "module load"}, Job: workload.Job{App: jar(b, 17), Workers: 1}})
}
