package access

import (
	"errors"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
)

func TestHostileServer(t *testing.T) {
	for _, m := range hostile.Messages(t) {
		client, err := StartShell(hostile.NewConn(m), ShellCommand{Argv: []string{"true"}})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if _, err := client.Wait(strings.NewReader(""), &out, &out); !errors.Is(err, ErrBroken) || out.Len() > 0 {
			t.Errorf("a %T gives the output %q and the error %v, want ErrBroken", m, out.String(), err)
		}
	}
}
