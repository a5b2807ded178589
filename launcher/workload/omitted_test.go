package workload

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestPublicRequestHasNoSecretOfURL(t *testing.T) {
	for _, url := range []string{"https://host/file?sig=CANARY", "https://me:CANARY@host/file"} {
		var r Request
		r.Machines = Machines{Sites: []string{url}, Set: []string{"das.proxy=" + url}}
		r.Spec.Spec = Spec{
			Command:  []string{"curl", url},
			Inputs:   []Input{{Src: url, Dst: "file", SHA256: "00"}},
			With:     []string{url},
			Each:     []string{url},
			Grid:     []string{"a=" + url},
			Image:    url,
			Packages: url,
		}
		r.Spec.JVM = []string{"-Durl=" + url}
		r.Spec.ScriptImage = url
		r.Spec.Earlier = &Earlier{
			Image: url,
			Sweep: &tasks.Sweep{Params: []tasks.Param{{Values: []string{url}}}},
			Lists: map[string][]byte{"list": []byte(url)},
		}
		before, _ := json.Marshal(r)

		public, hadSecrets := r.public()
		data, _ := json.Marshal(public)
		if bytes.Contains(data, []byte("CANARY")) || len(public.Spec.Earlier.Lists) > 0 || !hadSecrets {
			t.Errorf("public() = %s, %v; want no secret, and true", data, hadSecrets)
		}
		if after, _ := json.Marshal(r); !bytes.Equal(before, after) {
			t.Errorf("public() has changed its request to %s", after)
		}

		var flags []string
		for _, o := range public.Spec.Omitted {
			flags = append(flags, o.Flag)
		}
		want := []string{OmittedCommand, "site", "set", "with", "jvm-opt", "input", "each", "grid", "image", "packages"}
		if !slices.Equal(flags, want) {
			t.Errorf("the omitted flags are %q, want %q", flags, want)
		}
	}
}

// Two values that differ only in their logins cannot be told apart, so neither is restored.
func TestRestoreValues(t *testing.T) {
	values := []string{"plain", "https://host/f?id=1", "https://host/f?id=2", "https://a:x@host/g", "https://b:y@host/g"}
	named := &tasks.Sweep{Params: []tasks.Param{{Values: values}}}
	spec := FullSpec{Earlier: &Earlier{Sweep: named}}
	spec.hideTasks()

	got := restoreValues(spec.Earlier.Sweep, named).Params[0].Values
	if !slices.Equal(got[:3], values[:3]) || !isHidden(got[3]) || !isHidden(got[4]) {
		t.Errorf("the restored values are %q, want the first three of %q and two hidden ones", got, values)
	}
}
