package sites_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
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
		job   sites.Wanted
		sites []*sites.Site
		want  int // workers that fit on what is known
		all   bool
		err   string
	}{
		{"fits", sites.Wanted{Workers: 8}, []*sites.Site{declared}, 8, true, ""},
		{"too many", sites.Wanted{Workers: 9}, []*sites.Site{declared}, 8, true, "the sites have room for 8 workers, the job needs 9:\nSITE"},
		{"fewer to begin with", sites.Wanted{Workers: 9}, []*sites.Site{declared}, 8, true, "\n--min 8 starts 8, and each other one when a worker has ended"},
		{"min is enough", sites.Wanted{Workers: 9, Min: 8}, []*sites.Site{declared}, 8, true, ""},
		{"somebody may have more", sites.Wanted{Workers: 900}, []*sites.Site{declared, asked}, 8, false, ""},
		{"two slots each", sites.Wanted{Workers: 5, Cores: 3}, []*sites.Site{declared}, 4, true, "a worker takes 2 slots"},
		{"memory of three slots", sites.Wanted{Workers: 1, Memory: 9e9}, []*sites.Site{declared}, 2, true, ""},
		{"too many cores", sites.Wanted{Workers: 1, Cores: 9}, []*sites.Site{declared}, 0, true, "a worker needs 9 cores, a pilot has 8"},
		{"too much memory", sites.Wanted{Workers: 1, Memory: 17e9}, []*sites.Site{declared}, 0, true, "a worker needs 17 GB of memory, a pilot has 16 GB"},
		{"too long", sites.Wanted{Workers: 1, Walltime: 2 * time.Hour}, []*sites.Site{declared}, 0, true, "the job may take 2h0m0s, a pilot leaves after 1h0m0s"},
		{"gpus", sites.Wanted{Workers: 1, GPUs: 1}, []*sites.Site{asked}, 0, false, ""},
		{"gpus are seen there", sites.Wanted{Workers: 1, GPUs: 1}, []*sites.Site{declared}, 0, false, ""},
		{"a GPU each", sites.Wanted{Workers: 9, GPUs: 1}, []*sites.Site{gpus}, 8, true, "a worker takes 3 slots"},
		{"two GPUs each", sites.Wanted{Workers: 4, GPUs: 2}, []*sites.Site{gpus}, 4, true, ""},
		{"too many GPUs", sites.Wanted{Workers: 1, GPUs: 5}, []*sites.Site{gpus}, 0, true, "a worker needs 5 GPUs, a pilot has 4"},
		{"more cores than GPUs", sites.Wanted{Workers: 9, GPUs: 1, Cores: 6}, []*sites.Site{gpus}, 4, true, "a worker takes 6 slots"},
		{"no GPUs asked for", sites.Wanted{Workers: 1, GPUs: 1}, []*sites.Site{queue}, 0, true, "--set big.gpus=1"},
		{"pilots times cores", sites.Wanted{Workers: 640}, []*sites.Site{queue}, 640, true, ""},
		{"what the queue gives", sites.Wanted{Workers: 640}, []*sites.Site{granted}, 0, false, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := sites.CapacityOf(tt.job, requests(tt.sites...))
			if got, all := c.Workers(); got != tt.want || all != tt.all {
				t.Errorf("Workers() = %d, %v; want %d, %v\n%s", got, all, tt.want, tt.all, c.Table())
			}
			err := c.Err()
			if (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
				t.Errorf("Err() = %v, want %q", err, tt.err)
			}
		})
	}
}

func TestCapacityTable(t *testing.T) {
	c := sites.CapacityOf(sites.Wanted{Workers: 1, Cores: 3}, requests([]*sites.Site{
		{Name: "das", Pilots: 2, Slots: 4, Cores: 8}, {Name: "lab"},
		{Name: "big", Pilots: 40, Kind: gat.Kind{Queue: "sge"}},
	}...))
	want := `SITE  PILOTS  SLOTS EACH   WORKERS
das   2       4            4          a worker takes 2 slots
lab   1       asked there  1 or more
big   40      as granted   1 or more`
	if got := c.Table(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
