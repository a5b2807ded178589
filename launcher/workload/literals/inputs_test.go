package literals_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestFindInputs(t *testing.T) {
	skip.UnlessShell(t)
	const python = "python3 a.py"
	for _, c := range []struct {
		command, files string // see find
		want           string // all relative patterns; a ? follows one that is only tested
	}{
		{python, `a.py=print(sum(int(open(f).read()) for f in glob.glob("data/*.csv")), "no/x")  # open("no")`, "data/*.csv"},
		{python, "a.py=os.makedirs('out'); open('out/x', 'w'); open('log', mode='a'); d.to_csv('r.csv'); plt.savefig(f'p/{i}.png'); open('y', 'r+')", "y"},
		{python, "a.py=OUT = 'results'\nif not os.path.exists(OUT): os.mkdir(OUT)\nwith open(os.path.join(OUT, n), 'wb') as f: f.write('no.txt')", "results?"},
		{python, "a.py=D = Path(__file__).parent / 'data'\n(D / 'o').write_text('x.y')\n(D / 'in').read_text()\nfor f in D.rglob('*.gz'): pass", "data/**/*.gz data/in"},
		{python, "a.py=import c\nnp.load(f'{c.DONE}/{i:03}.npy')|c.py=DATA = Path('data')\nRAW = DATA / 'raw'\nDONE = DATA / 'done'", "data/done/*.npy"},
		{python, "a.py=def main():\n  go('in', 'res')\ndef go(a, b):\n  os.listdir(a)\n  open(name(b), 'w')\ndef name(d):\n  return d + '/x'|in/x=|res/x=", "in"},
		{python, "a.py=def get(name='a.csv'):\n  open('d/' + name)\nget(n); open('e/' + os.getenv('SET', 'b'))", "d/* d/a.csv e/* e/b"},
		{"python3 a.py --set=b --n {}", "a.py=p.add_argument('--set', default='a'); p.add_argument('--n')\nopen(f'd/{args.set}/{args.n}')", "d/b/*"},
		{"python3 a.py b.py", "a.py=dataset = 'a'\nexec(open(argv[1]).read())\nopen('d/' + dataset)|b.py=dataset = 'b'", "d/b"},
		{python, "a.py=p = 'a.txt'\nopen(p, 'w')\nif x:\n  p = 'b.txt'\nelse:\n  p = 'c.txt'\nopen(p)", "b.txt c.txt"},
		{python, "a.py=d['data']; d.get('logs'); df.groupby('build'); x = m == 'runs/a'; ImageFolder('images'); Trainer(output_dir='ck/a', root='sets')", "images sets"},
		{python, "a.py=for s in ['train', 'test']:\n  read_csv('d/%s.csv' % s)\n[load(f'e/{n}') for n in ('a', 'b')]", "d/*.csv e/a e/b"},
		{python, "a.py=open('/abs/x'); open(Path.home() / 'data'); open(f'{a}.{b}'); get('https://x/y.csv'); os.listdir('.')", ""},
		{python, "a.py=open(os.path.join(os.environ['HOME'], 'a.json')); open(os.getenv('HOME') + '/b.json'); open(os.environ.get('HOME') + '/c')", ""},
		{python, "a.py=m.save_pretrained('out'); ModelCheckpoint(dirpath='ck/'); urlretrieve(u, 'd/x'); M.from_pretrained('base')", "base"},
		{python, "a.py=p.add_argument('--ckpt-dir', default='ck')\nModelCheckpoint(dirpath=args.ckpt_dir, filename='best')", ""},
		{python, "a.py=if exists('old.db'): os.remove('old.db')\nconnect('new.db'); shutil.copy('a.txt', 'b.txt')", "a.txt new.db"},
		{python, "a.py=subprocess.run(['./sim', 'in.dat', '-o', 'out.dat']); D = 'd/x'; os.system(f'wc {D} > n.txt')", "d/x in.dat sim"},
		{
			"python3 a.py --big small",
			"a.py=p.add_argument('-d', '--data-dir', default='d', help='no/x')\np.add_argument('--out', default='o/x')\np.add_argument('--big', default='no/y')",
			"d",
		},
		{
			"python3 a.py --config c.yaml",
			"a.py=open(cfg['root'] + '/a')|c.yaml=# no/x\nroot: base\ntrain: ${root}/t.csv # no/y\nmode: data\noutput:\n  dir: res\nmore: [m/1, 'm/2']|unused.yaml=a: no/z",
			"base/a base/t.csv m/1 m/2",
		},
		{python, `a.py=json.load(open('c.json'))|c.json={"input": "in", "save_to": "o/x", "next": "d.toml"}|d.toml=[log]` + "\nfile = 'l.txt'\n[x]\nf = 'f.txt'", "c.json d.toml f.txt in"},
		{"Rscript a.R", "a.R=dir <- 'data'\nfor (n in c('a', 'b')) {\n  x <- read.csv(file.path(dir, paste0(n, '.csv')))\n}\nwrite.csv(x, 'out.csv'); list.files('raw')", "data/a.csv data/b.csv raw"},
		{"julia a.jl", `a.jl=d = "data"; readdlm("$d/x"); open("out", "w"); mkpath("res")`, "data/x"},
		{"node a.js", "a.js=const d = path.join(__dirname, 'data'); fs.readFileSync(`${d}/x`); fs.writeFileSync('out.txt', s)", "data/x"},
		{"snakemake", "Snakefile=rule a:\n  input: 'raw/{s}.fq'\n  output:\n    'res/{s}.bam'", "raw/*.fq"},
		{"sh a.sh", "a.sh=OUT=res; D=${1:-data}; mkdir -p $OUT w; ./sim $D/$2.in w -o x --log=y >$OUT/$2; wc -l $OUT/$2 <in; echo no >>log; rm -r old", "*.in data/*.in in sim"},
		{"sh a.sh", "a.sh=[ -e done/$1 ] && exit; for f in p/*/v; do cat $f; done; cat $TMPDIR/no; cp a b", "a done/*? p/*/v p/*/v?"},
		{"sh a.sh", "a.sh=cmake -B build; make -C build; build/sim in; ./tool", "in"},
		{"make", "Makefile=all:\n\tpython3 b.py data/x -o out|b.py=", "b.py data/x"},
	} {
		found, _ := find(t, c.command, c.files)
		var got []string
		for _, in := range found.Inputs {
			switch {
			case filepath.IsAbs(in.Pattern): // a script
			case in.OnlyTested:
				got = append(got, in.Pattern+"?")
			default:
				got = append(got, in.Pattern)
			}
		}
		slices.Sort(got)
		if text := strings.Join(slices.Compact(got), " "); text != c.want {
			t.Errorf("%s with %q:\ngot  %s\nwant %s", c.command, c.files, text, c.want)
		}
	}
}
