package batch_test

import (
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// A custom dialect receives no secret, whatever its submit command does with the script.
func TestCustomGetsNoSecret(t *testing.T) {
	t.Parallel()
	cfg := customSlurm()
	cfg.Submit = `sbatch {count:--array=1-%s} --wrap "$(cat)"`
	b := batch.New(custom(t, cfg), local.Backend{})
	spec := gat.JobSpec{Argv: []string{"/bin/cat"}, Stdin: []byte("secret")}
	_, err := b.(gat.Renderer).Render(&url.URL{Scheme: "homemade+local"}, spec)
	if gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != "shared" {
		t.Errorf("a job with input: got %v, want an error of class invalid about the key shared", err)
	}
	golden.Check(t, "input", err)
}

// The conformance suite finds a job's input in a listing that shows the job's script.
func TestSuiteFindsSecretInScript(t *testing.T) {
	t.Parallel()
	const secret = "secret-ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	for _, input := range []string{secret, "harmless"} {
		script := slurm.Dialect().Script(gat.JobSpec{Argv: []string{"/bin/cat"}, Stdin: []byte(input)})
		for form, listing := range map[string]string{
			"plain":       script,
			"indented":    strings.ReplaceAll(script, "\n", "\n\t"),
			"quoted":      strconv.Quote(script),
			"base64":      "command = echo " + base64.StdEncoding.EncodeToString([]byte(script)) + " | base64 -d | sh",
			"hexadecimal": "command = " + hex.EncodeToString([]byte(script)),
		} {
			if got, want := gattest.Reveals(listing, secret), input == secret; got != want {
				t.Errorf("Reveals(%s script with the input %q) = %v, want %v", form, input, got, want)
			}
		}
	}
}
