package jobscript_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

func read(t testing.TB, text string, flags jobscript.Flags) *jobscript.Script {
	t.Helper()
	kinds := jobscript.Read(text, flags)
	if len(kinds) != 1 {
		t.Fatalf("%q has directives for %d schedulers, want 1", text, len(kinds))
	}
	return kinds[0]
}

func TestResourceRequests(t *testing.T) {
	for _, text := range []string{
		"#SBATCH --mem=4000 --time=90",
		"#SBATCH --time=UNLIMITED",
		"#!/bin/sh\r\n\r\n#SBATCH -c2 # two\r\n",
		"#SBATCH -c 2\n#SBATCH -c 3\ntrue\n#SBATCH -c 4",
		"#SBATCH -n 4 -c 2 --mem-per-cpu=1g",
		"#SBATCH -N 1-4 --tasks-per-node 2 --gpus-per-task=1",
		"#SBATCH -G a100:2 --cpus-per-gpu=3 --mem-per-gpu=1G",
		"#SBATCH --gres=gpu:v100,lscratch:10",
		"#SBATCH --mem=0",
		"#SBATCH --array=[1-9:2]%3 -t 1-2",
		"#SBATCH -n 5 --tasks-per-node=2",
		"#SBATCH -N 2 -G 4 -c 3 --mem=1G",
		"#SBATCH -N 2 --gres=gpu:4",
		"#PBS -l select=2:ncpus=4:mpiprocs=2:mem=2gb",
		"#PBS -l nodes=2:ppn=2,mem=2gb",
		"#BSUB -n 8 -R span[ptile=4]",
		"#PBS -l nodes=1:ppn=4:gpus=1,pmem=1gb,walltime=90",
		"#PBS -lselect=2:ncpus=3:mem=1gb -l place=pack",
		"#PBS -l ncpus=2\n#PBS -l ncpus=3",
		"#PBS -J 1-4 -W max_run_subjobs=2 -l place=excl",
		"true\n#$ -pe smp 2-8 -l h_vmem=2G,mem_free=1G,h_rt=1::",
		`#BSUB -n 2 -W 1:30 -R "rusage[mem=2GB]" -gpu -`,
		"#BSUB -J a[1-3]%2 -M 4194304",
	} {
		s := read(t, text, jobscript.Flags{})
		if err := s.Err("job"); err != nil {
			t.Errorf("%q: %v", text, err)
		}
		golden.Check(t, fmt.Sprintf("%+q", text), s)
	}
}

func TestNoJobScript(t *testing.T) {
	for _, text := range []string{"", "##SBATCH -c 2", "# SBATCH -c 2", "#$Id: run.sh $", "#$HOME/bin/sim -x", "#PBS settings", "#$ -----", "echo '#SBATCH -c 2'"} {
		if jobscript.Read(text, jobscript.Flags{}) != nil {
			t.Errorf("Read treats %q as a job script", text)
		}
	}
}

func TestRefusedDirectives(t *testing.T) {
	for _, text := range []string{
		"#SBATCH -J {{ name }}",
		"#PBS -l select=1:ncpus=<N>",
		"#SBATCH -c $CORES",
		"#SBATCH \u2013\u2013time=5",
		"#$ \u2014cwd",
		"#SBATCH -J 'open",
		"#SBATCH --time",
		"#SBATCH --mem=lots",
		"#SBATCH -n 60000 -c 60000",
		"#SBATCH hetjob",
		"#PBS -l nodes=1+1",
		"#PBS -W depend=afterok:1",
		"#$ -hold_jid 1",
		"#BSUB -w done(1)",
	} {
		err := read(t, "#!/bin/sh\n"+text, jobscript.Flags{}).Err("job")
		if err == nil || !strings.HasPrefix(err.Error(), "job:2: ") {
			t.Errorf("%q: Err() = %v, want an error at job:2", text, err)
		}
		golden.Check(t, text, err)
	}
}

func TestWarnings(t *testing.T) {
	for _, text := range []string{
		"true\n#PBS -N a\n#PBS -V",
		"  #SBATCH -c 2",
		"#SBATCH -A <ACCOUNT>",
		"#SBATCH -J $USER",
		"#SBATCH -J my job",
		"#SBATCH time=5",
		"#SBATCH --begin=noon",
	} {
		s := read(t, text, jobscript.Flags{})
		got := s.Warnings("job")
		if len(got) != 1 || s.Err("job") != nil || s.Names != nil {
			t.Errorf("%q: warnings %q, error %v, names %v; want only one warning", text, got, s.Err("job"), s.Names)
		}
		golden.Check(t, fmt.Sprintf("%q", text), strings.Join(got, "\n"))
	}
}

func TestMisspelledOption(t *testing.T) {
	if got := read(t, "#SBATCH --cpu-per-task=4", jobscript.Flags{}).Warnings("job"); !strings.Contains(fmt.Sprint(got), "--cpus-per-task") {
		t.Errorf("Warnings() = %q, want a suggestion of --cpus-per-task", got)
	}
}

func TestFlagsOverrideDirectives(t *testing.T) {
	flags := jobscript.Flags{Set: []string{"cores", "gpus", "walltime"}, Cores: 2, GPUs: 1}
	s := read(t, "#SBATCH -n 8 -c 4 --exclusive --mem-per-cpu=1G -G a100:4 -t <TIME>", flags)
	if s.Cores != 2 || s.Processes != 2 || s.GPUs != 1 || s.GPUModel != "" || s.Memory != 2<<30 || s.Exclusive || s.Walltime != 0 || s.Err("job") != nil {
		t.Errorf("got %v (%v), want Cores=2 Processes=2 GPUs=1 Memory=2GiB", s, s.Err("job"))
	}
}

func TestNames(t *testing.T) {
	s := read(t, "#SBATCH -p a -p b,c --acco=x -C 'p|q' --image img --gres=nvme:1", jobscript.Flags{})
	if got, want := fmt.Sprint(s.Names), "[partition b partition c account x constraint p|q option --image img resource nvme:1]"; got != want {
		t.Errorf("Names = %s, want %s", got, want)
	}
}

func TestUses(t *testing.T) {
	got := jobscript.Uses(`LR=${LR:-1}; own=data; echo notes $own
		for seed in $SEEDS; do ./sim --in=$own/$seed.csv $1 $SCRATCH/x /etc/hosts $((N+1)) <list >out/x; done
		cd sub && run "$SLURM_SUBMIT_DIR/image.sif" ../../up ../../$1 runs/$SLURM_JOB_ID`, ".", true, func(string) string { return "" })
	if want := "{[../up data/*.csv image.sif list sim sub sub/runs/SLURM_JOB_ID] [out/x] [LR N SCRATCH SEEDS SLURM_JOB_ID SLURM_SUBMIT_DIR]}"; fmt.Sprint(got) != want {
		t.Errorf("Uses() = %v, want %s", got, want)
	}
	got = jobscript.Uses(`open("data/x.csv"), os.environ.get('LR')`, ".", false, nil)
	if !slices.Contains(got.Reads, "data/x.csv") || !slices.Equal(got.Variables, []string{"LR"}) {
		t.Errorf("Uses() of a Python script = %v, want data/x.csv and LR", got)
	}
}

func TestVariables(t *testing.T) {
	here := map[string]string{"LR": "1", "MAX_TOKENS": "5", "PATH": "/bin", "WANDB_API_KEY": "x", "DB": "postgres://me:pw@host", "SEED": "7"}
	lookup := func(name string) (string, bool) { v, ok := here[name]; return v, ok }
	reads := []string{"LR", "MAX_TOKENS", "PATH", "WANDB_API_KEY", "DB", "UNSET"}
	for text, want := range map[string]string{
		"#SBATCH --export=ALL,A=b": "{[A=b] [LR=1 MAX_TOKENS=5] [DB WANDB_API_KEY] [DB WANDB_API_KEY]}",
		"#SBATCH --export=SEED,DB": "{[SEED=7] [] [DB] [DB LR MAX_TOKENS WANDB_API_KEY]}",
	} {
		if got := read(t, text, jobscript.Flags{}).Choose(reads, lookup); fmt.Sprint(got) != want {
			t.Errorf("%s: %v, want %s", text, got, want)
		}
	}
}

func TestIsSecret(t *testing.T) {
	for want, list := range map[bool]string{
		true: `DBPASS=hunter2 PASS2=x SSHKEY=x MYSQL_PWD=x CARD_PIN=1234 PIN_CODE=1234 DB_LOGIN=me:x LOBBYPASS=x BYPASS_KEY=x
			LOGIN_HOST_PASS=x URL=postgres://me:pw@host`,
		false: `BYPASS=cache LOWPASS_HZ=4000 MONKEY=m12 I_MPI_PIN_DOMAIN=omp PIN_MEMORY=auto LOGIN_NODE=login1 PASSES=1000
			KEYWORD=x USE_AUTH=false PASS=2`,
	} {
		for kv := range strings.FieldsSeq(list) {
			name, value, _ := strings.Cut(kv, "=")
			if got := jobscript.IsSecret(name, value); got != want {
				t.Errorf("IsSecret(%q, %q) = %v, want %v", name, value, got, want)
			}
		}
	}
}

var usual = `#!/bin/bash
#SBATCH --job-name=train
#SBATCH --partition=gpu
#SBATCH --account=phys42
#SBATCH --nodes=1
#SBATCH --ntasks-per-node=1
#SBATCH --cpus-per-task=8
#SBATCH --gres=gpu:a100:2
#SBATCH --mem=32G
#SBATCH --time=12:00:00
#SBATCH --array=1-300%20
#SBATCH --output=logs/%x_%A_%a.out
#SBATCH --mail-type=END,FAIL
` + strings.Repeat("srun python train.py --seed $SLURM_ARRAY_TASK_ID --data \"$DATA/set\" >out/log\n", 20)

func BenchmarkRead(b *testing.B) {
	for b.Loop() {
		jobscript.Read(usual, jobscript.Flags{})
		jobscript.Uses(usual, ".", true, func(string) string { return "" })
	}
}

func FuzzRead(f *testing.F) {
	for _, text := range []string{usual[:400], "#PBS -l select=2:ncpus=3:mem=1gb,place=pack -o h:/x/ -W a=b", "#$ -pe a 2 -l h_rt=1::,gpu", `#BSUB -R "span[ptile=2] rusage[mem=1]" -J a[1]`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range jobscript.Read(text, jobscript.Flags{}) {
			if s.Err("job") == nil && (s.Cores < 1 || s.Memory < 0 || s.GPUs < 0 || s.Walltime < 0 || (s.Tasks != "" && s.Setting(jobscript.FlagArray) == nil)) {
				t.Errorf("Read accepts the invalid request %v", s)
			}
		}
		jobscript.Uses(text, ".", true, func(string) string { return "" })
	})
}
