package steal

import (
	"fmt"
	"net"
	"testing"
)

func TestServe(t *testing.T) {
	const report = "4 7 2 0 3 9 10 5 -81 1000 7"
	for sent, want := range map[string]string{
		"secret\n" + report + "\n":          report,
		"secret\n" + report:                 "", // truncated, possibly within a number
		"wrong!\n" + report + "\n":          "",
		"secret\nGET / HTTP/1.1\n":          "",
		"secret\n4 7 9223372036854775807\n": "",
		"secret\n4 7 1 3 11\n":              "",
		"secret\n4 7 1 3 3\n":               "",
		"secret\n4 7 0 10 1 1 7\n":          "",
		"secret\n4 7 0 5 1\n":               "",
	} {
		ours, theirs := net.Pipe()
		go func() {
			fmt.Fprint(theirs, sent)
			theirs.Close()
		}()
		got := ""
		newConn(t.Context(), ours).serve("secret", 10, func(m Message) Message { got = m.String(); return Message{} })
		if got != want {
			t.Errorf("after sending %q, the worker received %q, want %q", sent, got, want)
		}
	}
}
