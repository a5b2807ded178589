package hub

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// beginExport returns the exports of a hub that has accepted m.
func beginExport(t *testing.T, m *wire.Export) *exports {
	x := newExports(t.Context(), swarm.New(), "das")
	t.Cleanup(x.close)
	for a := new(wire.Exported); !a.Ready; {
		if a = x.serveExport(t.Context(), transport.Peer{}, m); a.Error != "" || a.Size != 0 {
			t.Fatalf("got %+v, want an export for which nothing was read", a)
		}
	}
	return x
}

func askForCopy(t *testing.T, x *exports, m wire.SiteFileWanted) (reply wire.SiteFile) {
	for m.Copy = true; reply == (wire.SiteFile{}); {
		reply = *x.serveSiteFile(t.Context(), transport.Peer{}, &m)
	}
	return reply
}

func TestExportEndsWithJob(t *testing.T) {
	m := &wire.Export{Key: wire.JobID{1}, Src: t.TempDir()}
	x := beginExport(t, m)
	if reply := askForCopy(t, x, wire.SiteFileWanted{Key: m.Key, Src: t.TempDir()}); reply.Error == "" {
		t.Errorf("the hub serves a path that a pilot has chosen: %+v", reply)
	}
	reply := askForCopy(t, x, wire.SiteFileWanted{Key: m.Key})
	if x.node.Progress(reply.Key).Size == 0 {
		t.Fatalf("the input is not served: %+v", reply)
	}

	m.End = true
	if x.serveExport(t.Context(), transport.Peer{}, m); x.node.Progress(reply.Key).Size != 0 {
		t.Error("the input is still served after its job has ended")
	}
}

func TestExportThroughLink(t *testing.T) {
	dir := t.TempDir()
	target := t.TempDir()
	link := filepath.Join(dir, "link")
	if err := os.Symlink(target, link); err != nil {
		t.Skip(err)
	}
	info, err := os.Stat(target)
	if err != nil {
		t.Fatal(err)
	}

	m := &wire.Export{Key: wire.JobID{1}, Secret: wire.Secret{2}}
	x := beginExport(t, m)
	ask := func(modTime int64, confined bool) wire.SiteFile {
		listed := wire.Stamp{IsDir: true, ModTime: modTime}
		scope := wire.SiteScope{Dir: dir, Confined: confined}
		proof := wire.ProveSiteFile(m.Secret, link, listed, scope)
		return askForCopy(t, x, wire.SiteFileWanted{Key: m.Key, Src: link, Listed: listed, Scope: scope, Proof: proof})
	}

	if reply := ask(info.ModTime().UnixNano(), true); !reply.Escapes {
		t.Errorf("confined: %+v", reply)
	}
	if reply := ask(1, false); !reply.Changed {
		t.Errorf("in place of a listed directory: %+v", reply)
	}
	if reply := ask(info.ModTime().UnixNano(), false); reply.Root.IsZero() {
		t.Errorf("as listed: %+v", reply)
	}
}

func TestExportOfOwnFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a")
	if err := os.WriteFile(file, []byte("abc"), 0o644); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	m := &wire.Export{Key: wire.JobID{1}, Secret: wire.Secret{2}}
	x := beginExport(t, m)

	wanted := wire.SiteFileWanted{Key: m.Key, Src: file, Listed: wire.Stamp{Size: 3, ModTime: info.ModTime().UnixNano()}}
	wanted.Proof = wire.ProveSiteFile(m.Secret, file+".other", wanted.Listed, wanted.Scope)
	if reply := askForCopy(t, x, wanted); reply.Error == "" {
		t.Errorf("with the proof of another path: %+v", reply)
	}
	wanted.Proof = wire.ProveSiteFile(m.Secret, file, wanted.Listed, wanted.Scope)
	if reply := askForCopy(t, x, wanted); reply.Root.IsZero() {
		t.Errorf("with its proof: %+v", reply)
	}
	wanted.Nonce = 1
	wanted.Listed.Size = 4
	if reply := askForCopy(t, x, wanted); reply.Error == "" {
		t.Errorf("with the proof of another listing: %+v", reply)
	}
	wanted.Proof = wire.ProveSiteFile(m.Secret, file, wanted.Listed, wanted.Scope)
	if reply := askForCopy(t, x, wanted); !reply.Changed {
		t.Errorf("with another size: %+v", reply)
	}
}
