package guest

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

func TestDefaultLimits(t *testing.T) {
	large := process.Capacity{Cores: 8, Memory: 16 << 30, Disk: 1 << 40}
	given := Limits{Cores: 8, Memory: 16 << 30, Disk: 1 << 40, GPUs: 1}
	for _, c := range []struct {
		machine     process.Capacity
		given, want Limits
	}{
		{large, Limits{}, Limits{Cores: 4, Memory: 8 << 30, Disk: maxDefaultDisk}},
		{process.Capacity{Cores: 1, Memory: 2 << 30, Disk: 4 << 30}, Limits{}, Limits{Cores: 1, Memory: 1 << 30, Disk: 2 << 30}},
		{large, given, given},
	} {
		if got, err := c.given.within(c.machine); got != c.want || err != nil {
			t.Errorf("%+v on %+v: got %+v and %v, want %+v", c.given, c.machine, got, err, c.want)
		}
	}
	for name, l := range map[string]Limits{"cores": {Cores: 9}, "memory": {Memory: 17 << 30}, "disk": {Disk: 2 << 40, Scratch: "/tmp"}} {
		_, err := l.within(large)
		golden.Check(t, name, err)
	}
}

func TestCheckSystem(t *testing.T) {
	for _, goos := range []string{"linux", "darwin", "windows"} {
		golden.Check(t, goos, CheckSystem(goos))
	}
}

func TestCheckSandbox(t *testing.T) {
	for _, c := range []struct {
		sandbox wire.Sandbox
		err     error
		strong  bool
	}{
		{sandbox: wire.Sandbox{Level: wire.SandboxFull}, strong: true},
		{sandbox: wire.Sandbox{Level: wire.SandboxFull, Gaps: wire.GapSignals}},
		{sandbox: wire.Sandbox{Level: wire.SandboxNamespaces}},
		{sandbox: wire.Sandbox{Level: wire.SandboxLandlock}},
		{err: errors.ErrUnsupported},
	} {
		if err := CheckSandbox(c.sandbox, c.err, false); (err == nil) != c.strong {
			t.Errorf("%+v: got %v", c, err)
		}
		if err := CheckSandbox(c.sandbox, c.err, true); err != nil {
			t.Errorf("%+v with trust: got %v", c, err)
		}
	}
}
