package testbed

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// oarCores is the number of cores of each node. OAR needs several seconds to start a job, so the conformance
// suite needs room to run many at once.
const oarCores = 16

// oarConfigure is shell code that configures a host for the server "$1". Without a resource manager OAR creates
// no control groups.
const oarConfigure = `sed -i -E '/^(DB_BASE_PASSWD|SERVER_HOSTNAME|JOB_RESOURCE_MANAGER_|CPUSET_PATH)/d' /etc/oar/oar.conf
printf '%s\n' 'DB_BASE_PASSWD="oar"' 'DB_BASE_PASSWD_RO="oar_ro"' "SERVER_HOSTNAME=\"$1\"" 'SCHEDULER_JOB_SECURITY_TIME="1"' >>/etc/oar/oar.conf
ln -sf "$2/bin/java" /usr/local/bin/java
`

// oarDatabase is shell code that creates the database, with "$1" cores on each of the nodes that follow.
const oarDatabase = `install -d -o postgres /run/postgresql
pg_ctlcluster $(ls /etc/postgresql) main start -o "-c fsync=off" </dev/null >/dev/null
oar-database --create --db-is-local
oarproperty -a core
cores=$1 core=0
shift
for node; do
	for _ in $(seq "$cores"); do
		core=$((core + 1))
		echo "INSERT INTO resources (network_address, state, state_num, core) VALUES ('$node', 'Alive', 1, $core);"
	done
done | runuser -u postgres -- psql -q -v ON_ERROR_STOP=1 oar
`

// oar implements system for OAR.
type oar struct{ *Cluster }

// requireOAR builds the root file system of the grid's OAR hosts. It skips the test unless ZORILLA_LONG is set,
// because the first build takes minutes.
func (g *Grid) requireOAR(t testing.TB) {
	t.Helper()
	for _, c := range g.Clusters {
		if c.Spec.System != OAR {
			continue
		}
		long.Require(t)
		packages := []string{"oar-server", "oar-server-pgsql", "oar-user", "oar-user-pgsql", "oar-node", "postgresql"}
		c.bootFrom(t, Root{Release: cmp.Or(os.Getenv("ZORILLA_OAR_DEBIAN"), "bookworm"), Packages: packages})
	}
}

func (o *oar) packages() []string { return nil }

func (o *oar) disks() []string { return nil }

func (o *oar) shares() []string { return nil }

func (o *oar) prepare() error { return nil }

func (o *oar) files(*Host) []hostFile { return nil }

func (o *oar) start(ctx context.Context, h *Host) error {
	if _, err := h.Exec(ctx, "sh", "-ec", oarConfigure, "sh", o.Head.Name, javaHome); err != nil {
		return err
	}
	if h != o.Head {
		_, err := h.Exec(ctx, "/usr/sbin/sshd", "-f", "/etc/oar/sshd_config", "-E", "/var/log/oar.log")
		return err
	}
	argv := []string{"sh", "-ec", oarDatabase, "sh", fmt.Sprint(oarCores)}
	for _, node := range o.Nodes {
		argv = append(argv, node.Name)
	}
	if _, err := h.Exec(ctx, argv...); err != nil {
		return err
	}
	return o.controller(ctx, true)
}

// oarListening is shell code that succeeds if the server accepts connections.
const oarListening = `[ -n "$(ss -Hltn sport = 6666)" ]`

func (o *oar) ready(ctx context.Context) (bool, error) {
	_, err := o.Head.Exec(ctx, "sh", "-c", oarListening)
	return err == nil, err
}

// controller starts or stops the server. The database keeps running.
func (o *oar) controller(ctx context.Context, run bool) error {
	script := `setsid -f sh -c 'echo $$ >/run/oar.pid; exec /usr/sbin/oar-server' </dev/null >/dev/null 2>&1`
	if !run {
		script = `kill -KILL -"$(cat /run/oar.pid)"; while ` + oarListening + `; do sleep 0.1; done`
	}
	_, err := o.Head.Exec(ctx, "sh", "-c", script)
	return err
}

func (o *oar) jobs(ctx context.Context) ([]string, error) {
	out, err := o.Head.Exec(ctx, "sh", "-ec", `all=$(oarstat -J); printf %s "$all" | jq -r 'to_entries[] | "\(.key) \(.value.owner) \(.value.state)"'`)
	return nonEmptyLines(out), err
}

func (o *oar) fill(ctx context.Context, command string) (int, error) {
	_, err := o.Head.ExecAs(ctx, "bob", "oarsub", "-d", "/", "-O", "/dev/null", "-E", "/dev/null", "-l", "nodes=1", "--array", fmt.Sprint(len(o.Nodes)), command)
	return 1, err
}

func (o *oar) remove(ctx context.Context, user string) error {
	jobs, err := o.jobs(ctx)
	for _, line := range jobs {
		if f := strings.Fields(line); f[1] == user {
			_, _ = o.Head.Exec(ctx, "oardel", f[0]) // fails if the job is already ending
		}
	}
	return err
}

func (o *oar) logs(*Host) []string { return []string{"/var/log/oar.log"} }
