package boot_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

func validRecord() *boot.Record {
	return &boot.Record{
		Version:  1,
		Session:  "abcdefgh",
		Site:     "das5",
		Role:     wire.RolePilot,
		Pin:      strings.Repeat("ab", 32),
		Token:    "token",
		Secret:   strings.Repeat("cd", 32),
		Hubs:     []string{"unix:/tmp/hub.sock", "tcp:10.0.0.1:4711"},
		HangUp:   true,
		Base:     "/tmp/zorilla-0",
		Socket:   "pilot-0.sock",
		Name:     "node001",
		Slots:    2,
		Cores:    4,
		Memory:   1 << 30,
		Disk:     1 << 31,
		Lease:    boot.Duration(10 * time.Minute),
		Idle:     boot.Duration(time.Second),
		Walltime: boot.Duration(90 * time.Minute),
		Nice:     19,
		Verbose:  true,
	}
}

// queued returns the boot record of pilots that a batch scheduler starts.
func queued() *boot.Record {
	b := validRecord()
	b.Hubs = nil
	b.Base = ""
	b.HangUp = false
	b.Socket = ""
	b.HubsFile = "/shared/boot.hubs"
	b.Scratch = "/local"
	b.Keep = true
	b.GPUs = 4
	return b
}

// hubBoot returns the boot record of a hub.
func hubBoot() *boot.Record {
	b := validRecord()
	b.Role = wire.RoleHub
	b.Hubs = nil
	b.HangUp = false
	b.Publish = []string{"/shared/boot-1.hubs", "/shared/boot-2.hubs"}
	b.HubCPU = 100
	b.HubBandwidth = 10e6
	return b
}

func TestBootRoundTrip(t *testing.T) {
	for _, want := range []*boot.Record{validRecord(), queued(), hubBoot()} {
		data, err := want.Encode()
		if err != nil {
			t.Fatal(err)
		}
		got, err := boot.Read(bytes.NewReader(data))
		if err != nil {
			t.Fatalf("%v in %s", err, data)
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("the record changed between Encode and Read (-encoded +read):\n%s", d)
		}
	}
}

// TestBootBytes checks the exact encoding of a hub's boot record.
func TestBootBytes(t *testing.T) {
	const want = `{"v":16,"session":"abcdefgh","site":"das5","role":"hub","pin":"PIN","token":"token","secret":"SECRET",` +
		`"publish":["/shared/boot-1.hubs","/shared/boot-2.hubs"],"base":"/tmp/zorilla-0","socket":"pilot-0.sock","name":"node001",` +
		`"slots":2,"cores":4,"memory":1073741824,"disk":2147483648,"lease":"10m0s","idle":"1s","walltime":"1h30m0s","nice":19,"verbose":true,` +
		`"hub_cpu":100,"hub_bandwidth":10000000}`
	b := hubBoot()
	got, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(strings.NewReplacer("PIN", b.Pin, "SECRET", b.Secret).Replace(want), string(got)); d != "" {
		t.Errorf("a boot record (-want +got):\n%s", d)
	}
}

func TestReadRejectsInvalidRecord(t *testing.T) {
	good, err := validRecord().Encode()
	if err != nil {
		t.Fatal(err)
	}
	var fields map[string]any
	if err := json.Unmarshal(good, &fields); err != nil {
		t.Fatal(err)
	}
	// with returns the valid record with the given fields set. A nil value removes the field.
	with := func(kv ...any) string {
		m := maps.Clone(fields)
		for i := 0; i < len(kv); i += 2 {
			if kv[i+1] == nil {
				delete(m, kv[i].(string))
			} else {
				m[kv[i].(string)] = kv[i+1]
			}
		}
		b, err := json.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for name, record := range map[string]string{
		"empty":                    "",
		"not json":                 "boot!",
		"unknown field":            with("gift", "horse"),
		"trailing data":            string(good) + "{}",
		"too long":                 string(good) + strings.Repeat(" ", boot.MaxSize),
		"other version":            with("v", wire.Protocol+1, "gift", "horse"),
		"launcher":                 with("role", "launcher"),
		"unknown role":             with("role", "king"),
		"short pin":                with("pin", "abcd"),
		"pin not hexadecimal":      with("pin", strings.Repeat("xy", 32)),
		"short secret":             with("secret", strings.Repeat("ab", 15)),
		"long secret":              with("secret", strings.Repeat("ab", 65)),
		"pilot without hub":        with("hubs", nil, "socket", nil),
		"hub without socket":       with("role", "hub", "hubs", nil, "socket", nil),
		"hub with hub addresses":   with("role", "hub"),
		"relative base":            with("base", "tmp"),
		"hub without base":         with("base", nil, "role", "hub", "hubs", nil),
		"base and scratch":         with("scratch", "/tmp"),
		"relative scratch":         with("base", nil, "scratch", "tmp"),
		"relative hubs file":       with("hubs_file", "x"),
		"NUL in a path":            with("hubs_file", "/x\x00y"),
		"pilot that publishes":     with("publish", []string{"/x"}),
		"relative publish":         with("publish", []string{"x"}, "role", "hub", "hubs", nil),
		"empty publish path":       with("publish", []string{""}, "role", "hub", "hubs", nil),
		"too many publish":         with("publish", make([]string, 17), "role", "hub", "hubs", nil),
		"pilot with hub's CPU":     with("hub_cpu", 100),
		"pilot with hub's rate":    with("hub_bandwidth", 1000000),
		"hub with too little CPU":  with("hub_cpu", 1, "role", "hub", "hubs", nil),
		"hub with too much CPU":    with("hub_cpu", 1<<31, "role", "hub", "hubs", nil),
		"hub with negative CPU":    with("hub_cpu", -5, "role", "hub", "hubs", nil),
		"hub with too little rate": with("hub_bandwidth", 1, "role", "hub", "hubs", nil),
		"hub with too much rate":   with("hub_bandwidth", 1<<60, "role", "hub", "hubs", nil),
		"hub with hubs file":       with("role", "hub", "hubs", nil, "hubs_file", "/x"),
		"too many GPUs":            with("gpus", 1000),
		"negative GPUs":            with("gpus", -1),
		"socket in other dir":      with("socket", "../x"),
		"socket is a dir":          with("socket", ".."),
		"no lease":                 with("lease", nil),
		"negative lease":           with("lease", "-1s"),
		"lease without unit":       with("lease", "600"),
		"negative wall time":       with("walltime", "-1s"),
		"too many slots":           with("slots", 1<<20),
		"too many cores":           with("cores", 1<<33),
		"negative memory":          with("memory", -1),
		"long name":                with("name", strings.Repeat("n", 300)),
		"unknown network":          with("hubs", []string{"udp:1.2.3.4:5"}),
		"no address":               with("hubs", []string{"unix:"}),
		"too many hubs":            with("hubs", make([]string, 65)),
		"bad session":              with("session", "../../etc"),
	} {
		t.Run(name, func(t *testing.T) {
			got, err := boot.Read(strings.NewReader(record))
			if err == nil {
				t.Fatalf("Read(%s) = %+v, want an error", record, got)
			}
			if cause := errors.Unwrap(err); name == "not json" || name == "unknown field" || name == "hub with negative CPU" {
				// The text comes from encoding/json, and depends on the version of Go.
				golden.Check(t, "", err, cause.Error(), "$JSON_ERROR")
			} else {
				golden.Check(t, "", err)
			}
			if strings.Contains(err.Error(), validRecord().Secret) {
				t.Errorf("the error contains the secret: %v", err)
			}
		})
	}
}

func FuzzReadBoot(f *testing.F) {
	for _, b := range []*boot.Record{validRecord(), queued(), hubBoot()} {
		good, err := b.Encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(good)
	}
	f.Add([]byte(`{"v":16,"role":"hub"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := boot.Read(bytes.NewReader(data))
		if err != nil {
			return
		}
		again, err := b.Encode()
		if err != nil {
			t.Fatalf("%q was read but cannot be encoded: %v", data, err)
		}
		c, err := boot.Read(bytes.NewReader(again))
		if err != nil {
			t.Fatalf("%q was encoded but cannot be read: %v", again, err)
		}
		if d := cmp.Diff(b, c); d != "" {
			t.Fatalf("%q changed in a round trip:\n%s", data, d)
		}
	})
}
