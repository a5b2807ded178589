package packages

import "testing"

func TestFit(t *testing.T) {
	t.Parallel()
	const host, old, alpine, arm, mac, windows = "manylinux_2_36_x86_64", "manylinux_2_17_x86_64", "musllinux_1_2_x86_64", "manylinux_2_36_aarch64", "macosx_14_0_arm64", "win_amd64"
	for _, c := range []struct {
		on    string
		minor int
		want  string // the best of the wheels below; empty if none fits
	}{
		{host, 12, "n-1-cp312-cp312-manylinux_2_27_x86_64.manylinux_2_28_x86_64.whl"},
		{old, 12, "n-1-cp312-cp312-manylinux_2_17_x86_64.manylinux2014_x86_64.whl"},
		{alpine, 12, "n-1-cp312-cp312-musllinux_1_2_x86_64.whl"},
		{arm, 12, ""},
		{mac, 12, "n-1-cp312-cp312-macosx_11_0_universal2.whl"},
		{windows, 12, "n-1-cp312-cp312-win_amd64.whl"},
		{host, 11, "n-1-cp39-abi3-manylinux2014_x86_64.whl"},
		{host, 8, ""},
	} {
		wheels := []artefact{
			{URL: "https://example.org/n-1-cp312-cp312-manylinux_2_17_x86_64.manylinux2014_x86_64.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-manylinux_2_27_x86_64.manylinux_2_28_x86_64.whl#sha256=1"},
			{URL: "https://example.org/n-1-cp312-cp312t-manylinux_2_28_x86_64.whl"},
			{URL: "https://example.org/n-1-cp39-abi3-manylinux2014_x86_64.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-musllinux_1_2_x86_64.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-macosx_11_0_universal2.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-win_amd64.whl"},
		}
		p, err := parsePlatform(c.on)
		if err != nil {
			t.Fatal(err)
		}
		got, ok := best(wheels, p, c.minor)
		if !ok {
			got = artefact{Name: "-"}
		}
		if name := got.fileName(); name != c.want && (ok || c.want != "") {
			t.Errorf("Python 3.%d on %s: got %s, want %q", c.minor, c.on, name, c.want)
		}
	}
	for _, pure := range []string{"n-1-py3-none-any.whl", "n-1-py2.py3-none-any.whl", "n-1-1-py310-none-any.whl"} {
		p, _ := parsePlatform(host)
		if fit(pure, p, 12) == 0 {
			t.Errorf("fit(%s) = 0, want a positive score", pure)
		}
	}
}
