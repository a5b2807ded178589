package gat_test

import (
	"context"
	"fmt"
	"log"
	"net/url"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
)

// This example submits a job and watches it until it ends. A real program would use real backends instead
// of the in-memory machine.
func ExampleSite() {
	machine := gatmem.New()
	defer machine.Close()
	site, err := gat.NewSite(gat.SiteConfig{
		Name:      "das",
		URLs:      []*url.URL{{Scheme: "mem"}},
		Backends:  []gat.Backend{gatmem.Backend{"": machine}},
		PollEvery: 10 * time.Millisecond,
	})
	if err != nil {
		log.Fatal(err)
	}
	defer site.Close()

	ctx := context.Background()
	ids, err := site.Submit(ctx, gat.JobSpec{
		Argv:   []string{"/bin/args", "hello", "world"},
		Stderr: "/home/out",
	})
	if err != nil {
		log.Fatal(err)
	}
	for job, err := range site.Watch(ctx, ids...) {
		switch {
		case err != nil:
			fmt.Println(err) // one poll failed; the next may succeed
		case job.State.Final():
			fmt.Println("job", job.State, "with status", job.Exit)
		}
	}
	// The site logged in on first use, and all operations shared that login.
	fmt.Println("via", site.Via())
	// Output:
	// job done with status 0
	// via mem:
}
