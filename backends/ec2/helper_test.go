package ec2_test

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestHelperLog(t *testing.T) {
	skip.UnlessShell(t)
	log, err := ec2.NewHelperLog()
	if err != nil {
		t.Fatal(err)
	}
	defer log.File.Close()

	helper := exec.Command("sh", "-c", `printf '%0100000d\n' 0 >&2; echo cannot open /dev/tty >&2; exit 7`)
	helper.Stderr = log.File
	text := log.Explain(fmt.Errorf("provider: %w", helper.Run())).Error()
	if !strings.Contains(text, "cannot open /dev/tty") || !strings.Contains(text, "exit status 7") || len(text) > 4000 {
		t.Errorf("got %.5000q, want the exit status and the end of the message", text)
	}

	// The library quotes output that it cannot parse; see Retrieve in credentials/processcreds of aws-sdk-go-v2.
	text = log.Explain(errors.New(`parse failed of process output: Welcome {"SecretAccessKey": "hunter2"}`)).Error()
	if strings.Contains(text, "hunter2") || strings.Contains(text, "/dev/tty") {
		t.Errorf("got %q, want neither the key nor an earlier message", text)
	}
}
