package gram_test

import (
	"os"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
)

// BenchmarkGRAMSubmit compares the time of a submission to Slurm with that of globusrun, and times 40
// concurrent submissions. It needs many rounds, because the gatekeeper generates an RSA key for each job
// and the time for that varies widely.
func BenchmarkGRAMSubmit(b *testing.B) {
	const rounds = 30
	s := realSite(b, testbed.Slurm)
	s.useProxy(time.Hour)
	client := s.grid.Plain
	gatekeeper.Start(b, client, s.ca) // creates the CA directory that globusrun needs
	proxy, err := os.ReadFile(s.env["X509_USER_PROXY"])
	s.check(err)
	s.check(client.WriteFile("/tmp/x509up_u0", proxy, 0o600))
	globus := func(argv ...string) {
		_, err := client.Exec(b.Context(), append([]string{"GLOBUS_HOSTNAME=" + client.Addr, "X509_USER_PROXY=/tmp/x509up_u0"}, argv...)...)
		s.check(err)
	}
	globus("rm", "/etc/grid-security/hostcert.pem", "/etc/grid-security/hostkey.pem") // globusrun would use the host's credentials, because it runs as root
	connections := s.countConnections()
	l := s.open()
	spec := gat.JobSpec{Argv: []string{"/bin/true"}, Files: []gat.JobFile{host.Program{}.File()}, Resources: gat.Resources{Queue: "down"}}
	s.submit(l, spec) // starts the job manager
	timed := func(f func()) float64 {
		began := time.Now()
		f()
		return time.Since(began).Seconds()
	}
	for b.Loop() {
		var ours, theirs float64
		for range rounds {
			ours += timed(func() { s.submit(l, spec) })
			theirs += timed(func() { globus("globusrun", "-b", "-r", s.host.Name+s.URL.Path, "&(executable=/bin/true)(queue=down)") })
			theirs -= timed(func() { globus("true") })
		}
		many := spec
		many.Count = 40
		b.ReportMetric(timed(func() { s.submit(l, many) }), "s/40-jobs")
		b.ReportMetric(float64(*connections), "connections")
		b.ReportMetric(1000*ours/rounds, "ms/submission")
		b.ReportMetric(ours/theirs, "x-globusrun")
	}
}
