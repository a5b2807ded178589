package transport_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// ownProcessEnv is set in a process that [ownProcess] has started.
const ownProcessEnv = "ZORILLA_TEST_OWN_PROCESS"

// bubble runs f in a synctest bubble, in a process that runs no other test; see [ownProcess].
//
// Yamux stores timers in a global pool, and the runtime crashes if a bubble's timer is used outside the bubble.
// A stream that another test has closed takes a timer from that pool five minutes later, even if its
// connection has ended.
func bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	if !ownProcess(t) {
		return
	}
	synctest.Test(t, f)

	// Two garbage collections empty the pool for the test's next bubble.
	runtime.GC()
	runtime.GC()
}

// ownProcess reports whether this process was started only for t. If not, it runs all of t again in such a
// process, and fails t if that fails. A test that uses the results of its bubbles must call ownProcess first,
// and return if the result is false.
func ownProcess(t *testing.T) bool {
	t.Helper()
	if os.Getenv(ownProcessEnv) != "" {
		return true
	}

	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	args := []string{"-test.v", "-test.run=" + only, fmt.Sprint("-test.short=", testing.Short())}
	if deadline, ok := t.Deadline(); ok {
		// Time out before this process does, so that the stack traces are shown.
		args = append(args, fmt.Sprint("-test.timeout=", time.Until(deadline)*9/10))
	}

	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = append(os.Environ(), ownProcessEnv+"=1", fmt.Sprint("GOMAXPROCS=", runtime.GOMAXPROCS(0)))
	out, err := cmd.CombinedOutput()
	t.Logf("output of the test's process:\n%s", out)
	switch {
	case err != nil:
		t.Fatal(err)
	case !bytes.Contains(out, []byte("--- PASS: "+t.Name()+" ")):
		t.Fatal("the process did not run the test")
	}
	return false
}
