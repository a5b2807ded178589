package sites_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func requests(list ...*sites.Site) (all []sites.PilotRequest) {
	for _, s := range list {
		r := s.Request()
		r.Scheduled = s.Kind.Queue != ""
		all = append(all, r)
	}
	return all
}

func TestCapacity(t *testing.T) {
	declared := &sites.Site{Name: "das", Hosts: []string{"n1", "n2"}, Slots: 4, Cores: 8, Memory: 16e9, Walltime: time.Hour}
	asked := &sites.Site{Name: "lab"}
	slurm := gat.Kind{Queue: "slurm"}
	queue := &sites.Site{Name: "big", Kind: slurm, Pilots: 40, Cores: 16}
	gpus := &sites.Site{Name: "gpu", Kind: slurm, Pilots: 2, Cores: 12, GPUs: 4}
	granted := &sites.Site{Name: "default", Kind: slurm, Pilots: 40}
	for _, tt := range []struct {
		name  string
		job   sites.Needs
		sites []*sites.Site
		want  int // workers that fit on the sites whose capacity is known
		all   bool
		fails bool
	}{
		{"fits", sites.Needs{Workers: 8}, []*sites.Site{declared}, 8, true, false},
		{"too many", sites.Needs{Workers: 9}, []*sites.Site{declared}, 8, true, true},
		{"min is enough", sites.Needs{Workers: 9, Min: 8}, []*sites.Site{declared}, 8, true, false},
		{"site of unknown size", sites.Needs{Workers: 900}, []*sites.Site{declared, asked}, 8, false, false},
		{"two slots each", sites.Needs{Workers: 5, Resources: sites.Resources{Cores: 3}}, []*sites.Site{declared}, 4, true, true},
		{"memory of three slots", sites.Needs{Workers: 1, Resources: sites.Resources{Memory: 9e9}}, []*sites.Site{declared}, 2, true, false},
		{"too many cores", sites.Needs{Workers: 1, Resources: sites.Resources{Cores: 9}}, []*sites.Site{declared}, 0, true, true},
		{"too much memory", sites.Needs{Workers: 1, Resources: sites.Resources{Memory: 17e9}}, []*sites.Site{declared}, 0, true, true},
		{"too long", sites.Needs{Workers: 1, Resources: sites.Resources{Walltime: 2 * time.Hour}}, []*sites.Site{declared}, 0, true, true},
		{"gpus", sites.Needs{Workers: 1, Resources: sites.Resources{GPUs: 1}}, []*sites.Site{asked}, 0, false, false},
		{"number of GPUs unknown", sites.Needs{Workers: 1, Resources: sites.Resources{GPUs: 1}}, []*sites.Site{declared}, 0, false, false},
		{"a GPU each", sites.Needs{Workers: 9, Resources: sites.Resources{GPUs: 1}}, []*sites.Site{gpus}, 8, true, true},
		{"two GPUs each", sites.Needs{Workers: 4, Resources: sites.Resources{GPUs: 2}}, []*sites.Site{gpus}, 4, true, false},
		{"too many GPUs", sites.Needs{Workers: 1, Resources: sites.Resources{GPUs: 5}}, []*sites.Site{gpus}, 0, true, true},
		{"more cores than GPUs", sites.Needs{Workers: 9, Resources: sites.Resources{GPUs: 1, Cores: 6}}, []*sites.Site{gpus}, 4, true, true},
		{"no GPUs requested", sites.Needs{Workers: 1, Resources: sites.Resources{GPUs: 1}}, []*sites.Site{queue}, 0, true, true},
		{"pilots times cores", sites.Needs{Workers: 640}, []*sites.Site{queue}, 640, true, false},
		{"size chosen by the queue", sites.Needs{Workers: 640}, []*sites.Site{granted}, 0, false, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := sites.CapacityOf(tt.job, requests(tt.sites...))
			if got, all := c.Workers(); got != tt.want || all != tt.all {
				t.Errorf("Workers() = %d, %v; want %d, %v\n%s", got, all, tt.want, tt.all, c.Table())
			}
			err := c.Err()
			if (err != nil) != tt.fails {
				t.Errorf("Err() = %v, want an error: %v", err, tt.fails)
			}
			if err != nil {
				golden.Check(t, "", err)
			}
		})
	}
}

func TestCapacityTable(t *testing.T) {
	c := sites.CapacityOf(sites.Needs{Workers: 1, Resources: sites.Resources{Cores: 3}}, requests([]*sites.Site{
		{Name: "das", Pilots: 2, Slots: 4, Cores: 8}, {Name: "lab"},
		{Name: "big", Pilots: 40, Kind: gat.Kind{Queue: "sge"}},
	}...))
	golden.Check(t, "", c.Table())
}
