package executor

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
)

func TestImageGetsOnlyInstalledLocale(t *testing.T) {
	e := enclosure{x: newExecutor(t, 1), attempt: new(attempt)}
	e.attempt.start.Program = &wire.Program{Locale: "nl_NL.UTF-8"}
	for _, c := range []struct {
		root            isolation.Root
		installed, want string
	}{
		{isolation.ContainerRoot, "", ""},
		{isolation.ContainerRoot, "C.utf8", loginenv.PlainUTF8},
		{isolation.ContainerRoot, "C.UTF-8", loginenv.PlainUTF8},
		{isolation.MachineRoot, "", loginenv.PlainUTF8}, // the pilot cannot read the disk of a VM
	} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "usr/lib/locale", c.installed), 0o700); err != nil {
			t.Fatal(err)
		}
		e.plan.Root = c.root
		e.system.image = &jobImage{dir: dir}

		env, err := e.baseEnvironment(t.Context())
		if got := valueOf(env, "LANG"); err != nil || got != c.want {
			t.Errorf("%+v: got LANG=%s and the error %v", c, got, err)
		}
	}
}
