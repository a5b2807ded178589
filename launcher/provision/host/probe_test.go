//go:build linux

package host

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// A probe that is interrupted while it tests a directory leaves no files behind.
func TestInterruptedProbeLeavesNoFiles(t *testing.T) {
	t.Parallel()
	t.Run("terminated", func(t *testing.T) { interruptProbe(t, syscall.SIGTERM) })
	t.Run("killed", func(t *testing.T) { interruptProbe(t, syscall.SIGKILL) })
}

func interruptProbe(t *testing.T, sig syscall.Signal) {
	scratch := t.TempDir()
	tools := t.TempDir()
	began := filepath.Join(tools, "began")
	if err := syscall.Mkfifo(began, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := gattest.WriteProgram(filepath.Join(tools, "df"), []byte("#!/bin/sh\necho now >"+began+"\nexec sleep 60\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	probe := exec.Command("/bin/sh", "-c", ProbeScript, "sh", "abcdefgh", scratch, "60", "")
	probe.Env = append(os.Environ(), "PATH="+tools+":"+os.Getenv("PATH"))
	unread, stderr := pipe(t)
	unread.Close() // simulate a closed connection
	ended, alive := pipe(t)
	probe.Stderr = stderr
	probe.ExtraFiles = []*os.File{alive}
	probe.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := probe.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(began); err != nil {
		t.Fatal(err)
	}
	if made, _ := filepath.Glob(filepath.Join(scratch, "*", ".probe.*")); len(made) != 1 {
		t.Errorf("found %d temporary files of the probe, want 1", len(made))
	}
	syscall.Kill(-probe.Process.Pid, sig)
	probe.Wait()
	alive.Close()
	ended.Read(make([]byte, 1)) // waits for all processes of the script
	if sig == syscall.SIGKILL {
		if out, err := exec.Command("/bin/sh", "-c", FindScript, "sh", "s-abcdefgh", scratch).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(scratch, "*")); len(left) > 0 {
		t.Errorf("files left behind: %q", left)
	}
}

// The probe and the pilot refuse the same special characters in the path of a scratch directory, also if a link hides them.
func TestScratchPathIsPlain(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	check := func(scratch string, want bool) {
		out, err := exec.Command("/bin/sh", "-c", ProbeScript, "sh", InspectOnly, scratch, "0", "").Output()
		if err != nil {
			t.Fatal(err)
		}
		facts, err := ParseFacts(out)
		if err != nil {
			t.Fatal(err)
		}
		_, err = sessiondir.TryScratch(t.Context(), scratch)
		if (facts.Base != "") != want || (err == nil) != want {
			t.Errorf("%q: the probe chose %q, and TryScratch returned %v; want usable = %t", scratch, facts.Base, err, want)
		}
	}

	const plain = "a-Z_0.9#%+,=@~é"
	for _, name := range append(strings.Split("\t\n\x7f !\"$&'()*:;<>?[\\]^`{|}", ""), plain) {
		scratch := filepath.Join(parent, "a"+name+"b")
		if err := os.Mkdir(scratch, 0o700); err != nil {
			t.Fatal(err)
		}
		check(scratch, name == plain)
	}
	if err := os.Symlink("a[b", filepath.Join(parent, "link")); err != nil {
		t.Fatal(err)
	}
	check(filepath.Join(parent, "link"), false)
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	return r, w
}

// A probe without a digest reports a cached pilot binary, so that the installer asks again before it uploads one.
func TestProbeWithoutDigest(t *testing.T) {
	t.Parallel()
	scratch := t.TempDir()
	probe := func(digests ...string) Facts {
		args := append([]string{"-c", ProbeScript, "sh", "abcdefgh", scratch, "1", ""}, digests...)
		out, err := exec.Command("/bin/sh", args...).Output()
		if err != nil {
			t.Fatal(err)
		}
		facts, err := ParseFacts(out)
		if err != nil {
			t.Fatal(err)
		}
		return facts
	}

	first := probe()
	if first.Unchecked {
		t.Error("a host without a cached binary needs a second probe")
	}

	digest := fmt.Sprintf("%x", sha256.Sum256(nil))
	pilot := filepath.Join(first.Base, "pilot-"+digest)
	if err := os.WriteFile(pilot, nil, 0o700); err != nil {
		t.Fatal(err)
	}
	if f := probe(); !f.Unchecked || f.CachedPilot != "" {
		t.Errorf("without a digest: %+v", f)
	}
	if f := probe(first.Platform + "=" + digest); f.Unchecked || f.CachedPilot != filepath.Base(pilot) {
		t.Errorf("with the digest: %+v", f)
	}
}

// The probe checks the directory of the cache, and leaves no file there.
func TestProbeChecksCache(t *testing.T) {
	t.Parallel()
	scratch := t.TempDir()
	cache := t.TempDir()
	for dir, usable := range map[string]bool{cache: true, scratch: true, filepath.Join(cache, "missing"): false} {
		out, err := exec.Command("/bin/sh", "-c", ProbeScript, "sh", "abcdefgh", scratch, "0", "", "cache="+dir).Output()
		if err != nil {
			t.Fatal(err)
		}
		f, err := ParseFacts(out)
		if err != nil {
			t.Fatal(err)
		}

		if err := f.CacheError("lab"); (err == nil) != usable {
			t.Errorf("%s: got the error %v, want usable = %t", dir, err, usable)
		}
		if want := filepath.Join(dir, filepath.Base(f.Base)); usable && f.CacheBase != want {
			t.Errorf("the cache is in %q, want %q", f.CacheBase, want)
		}
	}
	if left, _ := os.ReadDir(cache); len(left) > 0 {
		t.Errorf("files left behind: %v", left)
	}
}

// The probe runs no program from the scratch directory, to which other users can write.
func TestProbeRunsNothingInScratch(t *testing.T) {
	t.Parallel()
	scratch := t.TempDir()
	ran := filepath.Join(t.TempDir(), "ran")
	if err := gattest.WriteProgram(filepath.Join(scratch, "df"), []byte("#!/bin/sh\n: >"+ran+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	for _, session := range []string{InspectOnly, "abcdefgh"} {
		probe := exec.Command("/bin/sh", "-c", ProbeScript, "sh", session, scratch, "0", "")
		probe.Env = append(os.Environ(), "PATH=:"+os.Getenv("PATH"))
		if out, err := probe.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if _, err := os.Stat(ran); err == nil {
			t.Fatalf("the probe for the session %q ran a program in the scratch directory", session)
		}
	}
}

// probeWithDf runs the probe with a df that reports the given file system type and free KiB, and with env.
func probeWithDf(t *testing.T, fs string, free int, env []string, args ...string) Facts {
	t.Helper()
	tools := t.TempDir()
	df := fmt.Sprintf("#!/bin/sh\necho header\necho device %s 0 %d\n", fs, free)
	if err := gattest.WriteProgram(filepath.Join(tools, "df"), []byte(df), 0o700); err != nil {
		t.Fatal(err)
	}

	probe := exec.Command("/bin/sh", append([]string{"-c", ProbeScript, "sh"}, args...)...)
	probe.Env = append(env, "PATH="+tools+":"+os.Getenv("PATH"))
	out, err := probe.Output()
	if err != nil {
		t.Fatal(err)
	}
	facts, err := ParseFacts(out)
	if err != nil {
		t.Fatal(err)
	}
	return facts
}

// $SCRATCH comes before the home directory, if it is on a network file system.
func TestProbeFindsSharedPlaces(t *testing.T) {
	t.Parallel()
	for fs, want := range map[string]string{"lustre": "/work /home/me", "xfs": "/home/me"} {
		facts := probeWithDf(t, fs, 1<<20, []string{"HOME=/home/me", "SCRATCH=/work"}, InspectOnly, t.TempDir(), "0", "", SeekShared)
		if got := strings.Join(facts.SharedPlaces(), " "); got != want {
			t.Errorf("with $SCRATCH on %s the places are %q, want %q", fs, got, want)
		}
	}
}

// A full disk gets no shared directory. One that exists is found even so, because it may have results.
func TestProbeFindsSharedDirectoryOnFullDisk(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	probe := func(free int) Facts {
		return probeWithDf(t, "nfs", free, []string{"HOME=" + home}, "abcdefgh", home, "0", "/tmp", "programs=no")
	}

	if facts := probe(0); facts.Base != "" {
		t.Errorf("the probe has created %s on a full disk", facts.Base)
	}
	if left, _ := os.ReadDir(home); len(left) > 0 {
		t.Errorf("the probe has left %v", left)
	}
	if created, found := probe(1<<20), probe(0); !created.InHomeDir || found.Base != created.Base {
		t.Errorf("the probe has created %+v, and then found %+v", created, found)
	}
}
