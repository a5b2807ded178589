package provision

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// jobs want workers of so many cores. Whoever asks must not hold the site's lock: who changes
// the supply holds that of the jobs, and takes the site's.
type jobs struct {
	Demand
	t    *testing.T
	site *Site
	each int
}

func (j *jobs) Workload() Workload {
	if !j.site.mu.TryLock() {
		j.t.Error("the jobs are asked with the site's lock held")
		return Workload{Cores: j.each}
	}
	j.site.mu.Unlock()
	return Workload{Cores: j.each}
}

func TestBound(t *testing.T) {
	t.Parallel()
	slurm := gat.Kind{Queue: "slurm"}
	for _, tt := range []struct {
		name  string
		site  sites.Site
		each  int   // cores of a worker
		seen  []int // cores of its hosts, or of the nodes of its queues
		want  int
		known bool
	}{
		{"declared slots", sites.Site{Pilots: 2, Slots: 4}, 0, nil, 8, true},
		{"declared cores", sites.Site{Pilots: 2, Cores: 8, Kind: slurm}, 4, nil, 4, true},
		{"this machine", sites.Site{Kind: gat.Kind{Here: true}}, 1, []int{4}, 0, false},
		{"hosts not looked at", sites.Site{}, 1, nil, 0, false},
		{"hosts", sites.Site{Hosts: []string{"a", "b"}}, 2, []int{4, 8}, 6, true},
		{"a host that does not say", sites.Site{Hosts: []string{"a", "b"}}, 2, []int{4, 0}, 0, false},
		{"queue", sites.Site{Pilots: 3, Kind: slurm}, 2, []int{4, 8}, 12, true},
		{"queue that does not say", sites.Site{Pilots: 3, Kind: slurm}, 2, []int{0}, 0, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := &Site{site: &tt.site}
			r.p, r.cfg = &Provisioner{life: t.Context()}, new(Config)
			r.deps = &Deps{Demand: &jobs{t: t, site: r, each: tt.each}}
			r.kind = kindOf(r)
			if b, ok := r.kind.(*queueSite); ok {
				var info gat.QueueInfo
				for _, cores := range tt.seen {
					info.Queues = append(info.Queues, gat.QueueState{NodeCores: cores})
				}
				b.fitNodes(info)
			} else {
				for _, cores := range tt.seen {
					if cores == 0 {
						cores = -1
					}
					r.hosts = append(r.hosts, &siteHost{r: r, Host: &host.Host{}, seen: cores})
				}
			}
			if got, known := r.bound(); known != tt.known || known && got != tt.want {
				t.Errorf("bound() = %d, %v; want %d, %v", got, known, tt.want, tt.known)
			}
		})
	}
}
