package testbed

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// cacheScript runs the script $2 in the new directory $1, unless that has succeeded before. The other arguments are
// the script's. If the test process is killed, the build continues and holds the lock until it ends.
const cacheScript = `dir=$1 script=$2
shift 2
mkdir -p "${dir%/*}"
exec 9>"$dir.lock"
flock 9
[ ! -e "$dir.done" ] || exit 0
rm -rf --one-file-system "$dir"
mkdir "$dir"
cd "$dir"
sh -ec "$script" build "$@" </dev/null >"$dir.log" 2>&1 || { tail -n 30 "$dir.log"; exit 1; }
sync -f .
touch "$dir.done"`

// Cached returns a directory in ~/.cache/zorilla-testbed that a shell script has filled, for example with the jars or
// the conda packages of a server. The script runs on the machine with sh -e, in that directory, once for each
// combination of name, script and arguments. Test processes that need the same directory wait for each other.
// The caller must not change the directory.
//
// Cached skips or fails the test as [Require] does. It runs the script only if ZORILLA_TESTBED=install is set.
func Cached(t testing.TB, name, script string, args ...string) string {
	t.Helper()
	Require(t)
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	version := sha256.Sum256(fmt.Appendf(nil, "%q %q", script, args))
	dir := filepath.Join(cache, "zorilla-testbed", fmt.Sprintf("%s-%x", name, version[:4]))
	if _, err := os.Stat(dir + ".done"); err == nil {
		return dir
	}
	if os.Getenv(Env) != "install" {
		t.Fatalf("%s is missing; set %s=install to create it", dir, Env)
	}
	cmd := exec.Command("sh", append([]string{"-ec", cacheScript, "cache", dir, script}, args...)...)
	ownSession(cmd)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("create %s: %v\n%s", dir, err, out)
	}
	return dir
}
