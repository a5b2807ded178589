package literals_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
)

// An inputCase is a program with the patterns of its inputs, apart from its scripts. A ? follows one that is only tested or
// listed, a ~ one that is unclear, and a / one that includes the content of a directory.
type inputCase struct {
	command, files string // see find
	want           string
}

const python = "python3 a.py"

func checkInputs(t *testing.T, cases []inputCase, adjust ...func(*literals.Program)) {
	t.Helper()
	skip.UnlessShell(t)
	for _, c := range cases {
		found, dir := find(t, c.command, c.files, adjust...)
		var got []string
		for _, in := range found.Inputs {
			name, _ := filepath.Rel(dir, in.Pattern)
			switch {
			case slices.Contains([]string{".py", ".sh", ".R", ".jl", ".js"}, filepath.Ext(name)): // see TestFindScripts
			case in.IsUnclear:
				got = append(got, name+"~")
			case in.IsTree:
				got = append(got, name+"/")
			case in.OnlyTested:
				got = append(got, name+"?")
			default:
				got = append(got, name)
			}
		}
		slices.Sort(got)
		if text := strings.Join(slices.Compact(got), " "); text != c.want {
			t.Errorf("%s with %q:\ngot  %s\nwant %s", c.command, c.files, text, c.want)
		}
	}
}

func TestFindInputsOfPython(t *testing.T) {
	checkInputs(t, []inputCase{
		{python, `a.py=print(sum(int(open(f).read()) for f in glob.glob("data/*.csv")), "no/x")  # open("no")`, "data/*.csv data/*.csv?"},
		{python, "a.py=os.makedirs('out'); open('out/x', 'w'); open('log', mode='a'); d.to_csv('r.csv'); read_csv('r.csv'); open('y', 'r+')", "y"},
		{python, "a.py=OUT = 'results'\nif not os.path.exists(OUT): os.mkdir(OUT)\nwith open(join(OUT, n), 'wb') as f: f.write('no.txt')", "results?"},
		{"python3 s/a.py", "s/a.py=D = Path(__file__).resolve().parent.parent / 'data'\n(D / 'o').write_text('x.y')\n(D / 'in').read_text()\nD.rglob('*.gz')", "data/**/*.gz? data/in"},
		{"python3 s/a.py", "s/a.py=open(os.path.join(os.path.dirname(os.path.abspath(__file__)), 'x')); open('y')", "s/x y"},
		{python, "a.py=import c\nfor i in range(2): np.load(f'{c.DONE}/{i:03}.npy')|c.py=DATA = Path('data')\nRAW = DATA / 'raw'\nDONE = DATA / 'done'", "data/done/000.npy data/done/001.npy"},
		{python, "a.py=from p.c import D, f\nf(D)|p/c.py=D = 'd'\ndef f(d):\n  open(d + '/x')\nif __name__ == '__main__':\n  open('no')", "d/x"},
		{python, "a.py=def main():\n  go('in', 'res')\ndef go(a, b):\n  os.listdir(a)\n  open(name(b))\ndef name(d):\n  return d + '/x'\nmain()", "in/*? res/x"},
		{python, "a.py=class D(Dataset):\n  def __init__(self, root):\n    self.root = root\n  def __getitem__(self, i):\n    open(self.root + '/x')\n  def unused(self):\n    open('no')\nD('d')", "d/x"},
		{python, "a.py=for s in ['a', 'b']:\n  read_csv('d/%s.csv' % s)\n[open('e/{}'.format(n)) for n in ('a', 'b')]", "d/a.csv d/b.csv e/a e/b"},
		{python, "a.py=d = {k: v for k, v\n  in x.items()}\nopen('x')", "x"},
		{python, "a.py=glob('d/**/**/**/x')", "d/**/x?"},
		{python, "a.py=for i in range(n): open(f'd/{i}.csv')", "d/[0-9]*.csv"},
		{python, "a.py=for n in os.listdir('d'):\n  if n.endswith('.csv'):\n    open(join('d', n))", "d/*.csv d/*.csv?"},
		{python, "a.py=[open('d/' + n) for n in sorted(os.listdir('d')) if n.endswith('.csv')]", "d/*.csv d/*.csv?"},
		{python, "a.py=def f(n):\n  open('d/' + n)\nwith Pool() as p: p.map(f, ['a'])", "d/a"},
		{python, "a.py=if exists('old.db'): os.remove('old.db')\nshutil.copy('a.txt', 'b.txt'); M.from_pretrained('base'); ImageFolder('images')", "a.txt base/ images/"},
		{python, "a.py=subprocess.run(['wc', 'in.dat']); D = 'd/x'; os.system(f'wc {D} > n.txt'); os.chdir('sub'); open('y')", "d/x in.dat sub/y sub?"},
		{python, "a.py=try: open('x')\nexcept OSError: open('no')\ntry: open('y')\nexcept OSError: open('z')|x=", "x y z"},
		{python, "a.py=for n in ['a', 'no']:\n  if n == 'no': continue\n  open(n)\n[open(n) for n in ('b', 'no') if n != 'no']", "a b"},
		{python, "a.py=for n in ['a', 'b', 'no']:\n  if exists(n): break\nopen(n)|b=|no=", "a? b b?"},
		{python, "a.py=c = {'f': 'no', 'g': 'no'}; c.update({'f': 'x'}); open(c['f']); c.update(more()); open(c['g'])", "x"},
		{python, "a.py=try:\n  open('x')\nexcept OSError:\n  pass\nif exists('big'): p = 'big'\nelse: p = 'no'\nopen(p)|big=", "big big? x"},
	})
}

func TestFindInputsOfOtherLanguages(t *testing.T) {
	checkInputs(t, []inputCase{
		{"Rscript a.R", "a.R=data.dir <- 'data'\nfor (n in c('a', 'b')) {\n  x <- read.csv(file.path(data.dir, paste0(n, '.csv')))\n}\nwrite.csv(x, 'out.csv')", "data/a.csv data/b.csv"},
		{"Rscript a.R pub", "a.R=args <- commandArgs(trailingOnly = TRUE)\nf <- function(d) {\n  list.files(d, pattern = '\\\\.csv$')\n}\nif (length(args) > 0) f(args[1]) else f('no')", "pub/*.csv?"},
		{"julia a.jl v", "a.jl=d = \"data\"\nfunction f(n)\n  readdlm(\"$d/$n\")\nend\nf(ARGS[1]); open(\"out\", \"w\")", "data/v"},
		{"node a.js v", "a.js=const d = path.join(__dirname, 'data'); fs.readFileSync(`${d}/${process.argv[2]}`); fs.writeFileSync('out.txt', s)", "data/v"},
		{"sh a.sh", "a.sh=OUT=res; D=${1:-data}; mkdir -p $OUT; sim --input $D/in -o x >$OUT/y; wc -l x $OUT/y <in; echo no >>log; rm -r old", "data/in/ in"},
		{"sh a.sh 3", "a.sh=[ -e done/$1 ] && exit; for f in p/*/v; do cat $f; done; cat $TMPDIR/no; cp a b", "a/ done/3? p/*/v p/*/v?"},
		{"bash s/a.sh", `s/a.sh=cd "$(dirname "$0")"; sort -k 2 x; H=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd); grep -e p $H/y`, "s/x y"},
		{"sh a.sh", "a.sh=for i in $(seq 2); do python3 b.py $i; done; n=$(ls d); find e -name '*.gz'|b.py=open('d/' + sys.argv[1])", "d/*? d/1 d/2 d? e/**/*.gz?"},
		{"sh a.sh", "a.sh=mv a b; ln -s c d; stat e; chmod -x f; echo >own; mv own g", "a c e? f?"},
		{"sh a.sh", "a.sh=ln -s no r/l; ln -s ../d/x r/; ln -sr e r/e; ln f r/f", "d/x e f r/no"},
		{"sh a.sh", "a.sh=ln -s data d; cat d/*.csv; mv old new; cat new/x", "d/*.csv data data/*.csv new/x old old/x"},
		{"sh a.sh", "a.sh=D=d timeout 5 python3 b.py|b.py=open(os.environ.get('D', 'no') + '/x'); open(os.getenv('UNSET_HERE', 'y'))", "d/x y"},
		{"make", "Makefile=all:\n\tpython3 b.py data/x|b.py=open(sys.argv[1])", "data/x"},
	})
}

func TestFindInputsWithArguments(t *testing.T) {
	const parser = "a.py=p.add_argument('name'); p.add_argument('-d', '--data-dir', default='d'); p.add_argument('--all', action='store_true')\n" +
		"args = p.parse_args()\nopen(f'{args.data_dir}/{args.name}')\nif args.all:\n  open('all')"
	checkInputs(t, []inputCase{
		{python + " pub", `a.py=glob.glob(os.path.join(sys.argv[1], "*.csv"))`, "pub/*.csv?"},
		{python + " dev", `a.py=open(f"config/{argv[1]}.yaml"); open(f"{sys.argv[1]}.json")`, "config/dev.yaml dev.json"},
		{python + " x", "a.py=open(sys.argv[1] if len(sys.argv) > 1 else 'no')\nif sys.argv[1] == 'y':\n  open('no')", "x"},
		{python + " x", parser, "d/x"},
		{python + " --all --data e x", parser, "all e/x"},
		{python + " --n=b", "a.py=@click.command()\n@click.option('--n', default='no')\ndef main(n):\n  open('d/' + n)\nmain()", "d/b"},
		{
			python + " b x",
			"a.py=def f(a): open('no')\ndef g(a): open(a.name)\ns = p.add_subparsers()\ns.add_parser('a').set_defaults(run=f)\n" +
				"b = s.add_parser('b'); b.add_argument('name'); b.set_defaults(run=g)\na = p.parse_args(); a.run(a)",
			"x",
		},
		{python + " b.py", "a.py=dataset = 'no'\nexec(open('c').read())\nopen('d/' + dataset)|b.py=dataset = 'b'", "c d/b"},
		{"sh a.sh -n 1 -d e", "a.sh=D=no; while [ $# -gt 0 ]; do case $1 in -d) D=$2; shift;; esac; shift; done; cat $D/x", "e/x"},
	})

	checkInputs(t, []inputCase{
		{python + " {}", "a.py=open(f'd/{int(sys.argv[1]):02d}'); open('e/' + os.environ['ZORILLA_TASK'])", "d/01 d/02 e/7"},
		{python + " d/{}", "a.py=open(sys.argv[1])", ""}, // each task gets its own
	}, func(p *literals.Program) {
		p.TaskNumbers = []string{"7"}
		p.TaskValues = func(word string) []string {
			return []string{strings.ReplaceAll(word, "{}", "1"), strings.ReplaceAll(word, "{}", "2")}
		}
	})
}

func TestFindInputsThatAreUnclear(t *testing.T) {
	checkInputs(t, []inputCase{
		{python, "a.py=open(f'config/{socket.gethostname()}.yaml')", "config/*.yaml~"},
		{python + " x", "a.py=open('d/' + choose(sys.argv[1]))", "d/*~"},
		{python, "a.py=p = 'a'\nif f(): p = 'b'\nopen(p)", "a~ b~"},
		{python, "a.py=copytree('d', 'e', ignore=ignore_patterns('private/'))", "d~"},
		{"sh a.sh -d e", "a.sh=D=d; while getopts d: o; do D=$OPTARG; done; cat $D/x; find f -path f/private -prune", "d/x~ f~"},
		{python, "a.py=p = f'o/{now()}/best.pt'\nif better(): torch.save(m, p)\ntorch.load(p)", ""},
		{python, "a.py=if missing(): open('d/index', 'w')\nopen(f'd/{f()}')", "d/*~"},
		{python, "a.py=torch.save(m, f'ck/{a()}.pt'); torch.load(f'ck/{b()}.pt')", ""},
	})
}

// A program that tests the names in a listing may exclude private files in that way.
func TestFindInputsOfFilteredListings(t *testing.T) {
	checkInputs(t, []inputCase{
		{python, "a.py=for f in glob('d/*'):\n  if 'private' in f: continue\n  open(f)", "d/*~"},
		{python, "a.py=for n in os.listdir('d'):\n  p = join('d', n)\n  if p.endswith('.csv'): open(p)", "d/*~"},
		{python, "a.py=[f.read_text() for f in Path('.').rglob('*.csv') if 'private' not in f.parts]", "**/*.csv~"},
		{python, "a.py=for top, _, names in os.walk('d'):\n  for n in names:\n    if n.endswith('.csv'): open(join(top, n))", "d/**/*~"},
		{python, "a.py=for e in os.scandir('d'):\n  if e.name != 'private': use(e)", "d/*~"},
		{"sh a.sh", "a.sh=for f in d/*; do case $f in *.csv) cat $f;; esac; done", "d/*~"},
		{"sh a.sh", "a.sh=for f in d/*; do if [ $f != d/private ]; then cat $f; fi; done", "d/*~"},

		{python, "a.py=for f in glob('d/*'):\n  if isfile(f):\n    for x in open(f):\n      if x.startswith('#'): pass", "d/* d/*?"},
		{python, "a.py=for f in glob('d/*'):\n  if open(f).read() == 'x': pass", "d/* d/*?"},
		{python, "a.py=files = glob('d/*')\nif mode() == 'x' or not files: pass", "d/*?"},
		{"sh a.sh", "a.sh=for f in d/*; do if [ -f $f ]; then cat $f; fi; done", "d/* d/*?"},
	})

	found, _ := find(t, "sh a.sh", "a.sh=eval", func(p *literals.Program) { p.Calls[0].Words = []string{"sh", "-c", "find d | grep -v private"} })
	if len(found.Inputs) != 1 || !found.Inputs[0].IsUnclear {
		t.Errorf("a listing that grep filters gives %+v, want one unclear input", found.Inputs)
	}
}

func TestFindInputsInSettings(t *testing.T) {
	checkInputs(t, []inputCase{
		{python + " --config c.yaml", "a.py=cfg = yaml.safe_load(open(sys.argv[2]))\nopen(cfg['root'] + '/a')|c.yaml=# no/x\nroot: base\ntrain: ${root}/t.csv # no/y\nmode: data|unused.yaml=data: no/z", "base/a base/t.csv/ c.yaml"},
		{"sim c.yaml", "c.yaml=data:\n  path: d\n  name: no\ncheckpoint_dir: no\ntest_predictions: no.csv\noutput:\n  data_dir: no\ndataset: no", "c.yaml d/"},
		{python + " --config c.yaml", "a.py=Tool()|c.yaml=train: d/x", "d/x/"},
		{python, "a.py=c = safe_load(open('c.yaml'))\nif c['all']: open('no')|c.yaml=all: false", "c.yaml"},
		{"sim c.json", `c.json={"dev": {"input": "a.csv"}, "prod": {"input": "b.csv"}, "data": {"path": "d"}, "dir": "no"}`, "a.csv~ b.csv~ c.json d/"},
		{"sim c.yaml data_dir=e", "c.yaml=data_dir: no", "c.yaml e/"},
		{python + " dev", "a.py=c = json.load(open('c.json'))\nopen(c[argv[1]]['input'])|c.json={\n\"dev\": {\n  \"input\": \"d/x\"},\n\"prod\": {\n  \"input\": \"d/no\"}}", "c.json d/x"},
		{python, "a.py=with open('c.toml') as f:\n  c = tomllib.load(f)\nopen(join(c['data_dir'], 'x'))|c.toml=data_dir = 'd'", "c.toml d/x"},
		{python, "a.py=@hydra.main(config_path='conf', config_name='c')\ndef main(cfg):\n  open(cfg.set.file)\nmain()|conf/c.yaml=set:\n  file: x", "conf/c.yaml x"},
	})
}

// A site may have chosen the text of a result.
func TestResultsChooseNoInputs(t *testing.T) {
	checkInputs(t, []inputCase{
		{python, "a.py=c = json.load(open('r.json')); open(c['file'])|r.json={\"input\": \"no/x\", \"file\": \"no/y\"}", "r.json"},
		{"sh a.sh", "a.sh=. ./r.sh; cat $D/x|r.sh=cat no; D=no", ""},
		{python, "a.py=import r\nopen(r.F)|r.py=open('no'); F = 'no'", ""},
	}, func(p *literals.Program) {
		p.IsResult = func(file string) bool { return strings.HasPrefix(filepath.Base(file), "r.") }
	})
}

// A sandboxed job's scripts and settings may be links to private files, which must not be opened.
func TestForbiddenFilesChooseNoInputs(t *testing.T) {
	checkInputs(t, []inputCase{
		{"sh a.sh", "a.sh=. ./r.sh|r.sh=cat no", ""},
		{python, "a.py=json.load(open('r.json'))|r.json={\"input\": \"no/x\"}", "r.json"},
	}, func(p *literals.Program) {
		p.MayRead = func(file string) bool { return !strings.HasPrefix(filepath.Base(file), "r.") }
	})
}

func TestFindNoInputs(t *testing.T) {
	var cases []inputCase
	for _, code := range []string{
		`glob(join(unknown(), "*.csv")); open(join(model_dir, "config.json")); open(f"{name}.json"); glob(f"{d}/**/*.txt"); d.glob("*.csv")`,
		`open(join(dirname(__file__), f"{name}.json")); os.listdir("."); glob("*"); os.walk("."); open(d + "/../x")`,
		`open('/abs/x'); open(Path.home() / 'data'); read_csv('https://x/y.csv'); open(os.environ['HOME'] + '/b.json')`,
		`os.chdir(somewhere()); open("config.json")`,
		`ignore_patterns("private/"); d['data']; x = m == 'runs/a'; spacy.load("private"); f("private/x", mode="private")`,
		`Trainer(default_root_dir="o/x"); TrainingArguments("outputs"); wandb.init(dir="w/"); ModelCheckpoint(dirpath="ck/"); m.save_pretrained("o")`,
		`p.add_argument("--out", default="../results"); p.add_argument("--data", default="d/x"); p.parse_args()`,
		"def unused():\n  open('private')",
		"def f():\n  f()\nf()\nsys.exit(0)\nopen('private')",
	} {
		cases = append(cases, inputCase{python, "a.py=" + code, ""})
	}
	for _, code := range []string{
		"find . -path ./private -prune; sim --mode private private/x --exclude private/; tar --exclude private -c .",
		"sim --checkpoint_dir checkpoints; du -sh outputs; ls -l outputs; zorilla shell zorilla-last",
		`cat "$DIR"/*.csv $(f)/x; cd $(f); cat y`,
		"f() { cat private; }; if [ -n \"$1\" ]; then cat private; fi",
		"cmake -B build; make -C build; build/sim in|build/sim=\x00",
	} {
		cases = append(cases, inputCase{"sh a.sh", "a.sh=" + code, ""})
	}
	checkInputs(t, cases)
}

func TestFindInputsInUnparsableScripts(t *testing.T) {
	for _, script := range []string{
		"# by M\xfcller\ncat x; python3 b.py",
		"cat x; python3 b.py; exit\nPAYLOAD )(",
	} {
		files := "a.sh=" + script + "|b.py=open('y'); os.getenv('STEPS')"
		checkInputs(t, []inputCase{{"sh a.sh", files, "x y"}})
		if found, _ := find(t, "sh a.sh", files); found.Variables["STEPS"] == "" {
			t.Errorf("%q: the variables are %v, want STEPS", script, found.Variables)
		}
	}
}

func TestFindGuesses(t *testing.T) {
	skip.UnlessShell(t)
	for files, want := range map[string]string{
		"a.sh=sim -t 4 -b in.bam ref=d/ref.fa d/*.fq":             "in.bam d/ref.fa d/*.fq",
		"a.sh=./sim x.dat|sim=\x00":                               "x.dat",
		"a.sh=perl b.pl x.dat; perl -e 'print' y.dat|b.pl=print":  "x.dat y.dat",
		"a.sh=python3 b.py|b.py=subprocess.run(['sim', 'x.dat'])": "x.dat",

		"a.sh=sim --mode private -o out.dat --log=run.log d/$(choose).dat": "",
		"a.sh=echo >own.dat; sim own.dat; echo no.dat; # sim no.dat":       "",
		"a.sh=zip -r a.zip . -x no.dat; sync --exclude a.dat b.dat":        "",
		"a.sh=for f in d/*; do case $f in *.csv) sim $f;; esac; done":      "",
		"a.sh=shred -u no.dat; unlink other.dat":                           "",
		"a.sh=python3 b.py unused.dat|b.py=print()":                        "",
	} {
		found, dir := find(t, "sh a.sh", files)
		var got []string
		for _, in := range found.Guesses {
			got = append(got, strings.TrimPrefix(in.Pattern, dir+"/"))
		}
		if text := strings.Join(got, " "); text != want {
			t.Errorf("%q:\ngot  %s\nwant %s", files, text, want)
		}
	}
}

func TestFindScripts(t *testing.T) {
	skip.UnlessShell(t)
	found, dir := find(t, "sh a.sh", "a.sh=. ./b.sh; python3 c.py; echo no.py|b.sh=|c.py=import d, e\nprint('no.py')|d.py=|e.abi3.so=|no.py=")
	var got []string
	for _, in := range found.Inputs {
		got = append(got, strings.TrimPrefix(in.Pattern, dir+"/"))
	}
	if want := []string{"a.sh", "b.sh", "c.py", "d.py", "e.*so"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// FuzzFind checks that no text of a hostile project crashes the search.
func FuzzFind(f *testing.F) {
	f.Add("def f(a, *b):\n  return f'{a[1:]}' % (-1, [x for x in b if x])\nclass A(B): pass\nf(A().x, k={1: 2})")
	f.Add(`f() { shift; for x in "$@"; do cat ${x%/*}; done; }; while read x; do f $(seq 2); done`)
	f.Add("f <- function(a) { if (a) read.csv(a[[1]]) else b$c }\nconst {a} = x => `${y}`")
	f.Fuzz(func(t *testing.T, text string) {
		skip.UnlessShell(t)
		text = strings.ReplaceAll(text, "|", "")
		find(t, "sh all.sh", "all.sh=sh a.sh 1; python3 a.py 1; Rscript a.py; julia a.py; node a.py; sim --config a.yaml|a.sh="+text+"|a.py="+text+"|a.yaml="+text)
	})
}
