package ec2_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func TestURL(t *testing.T) {
	for text, valid := range map[string]bool{
		"ec2://eu-west-1?profile=lab":           true,
		"ec2://RegionOne?endpoint=https://x:87": true,
		"ec2://eu-wset-1":                       false,
		"ec2://eu-west-1a":                      false,
		"ec2:":                                  false,
		"ec2://key:secret@eu-west-1":            false,
		"ec2://eu-west-1?endpoint=":             false, // an empty endpoint must not mean Amazon
		"ec2://eu-west-1?endpoint=x":            false,
		"ec2://eu-west-1?type=x":                false,
	} {
		u, _ := url.Parse(text)
		a, err := ec2.Parse(u)
		err = cmp.Or(err, a.CheckRegion())
		if (err == nil) != valid || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%s: got %v, want valid = %v and no secret", text, err, valid)
		}
		if !valid {
			golden.Check(t, text, err)
		}
	}
}

func TestPrices(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	product := func(price string) string {
		return `{"product":{"attributes":{"instanceType":"g5.xlarge","vcpu":"4","memory":"1,024 GiB","gpu":"1"}},
			"terms":{"OnDemand":{"a":{"priceDimensions":{"b":{"unit":"Hrs","pricePerUnit":{` + price + `}}}}}}}`
	}
	for _, price := range []string{`"USD":"0.0000000000"`, `"CNY":"7"`} {
		if got, ok := ec2.ReadProduct(product(price)); ok {
			t.Errorf("the price %s was accepted as %v", price, got.Price)
		}
	}
	a := ec2.Address{Region: "eu-west-1"}
	read, _ := ec2.ReadProduct(product(`"USD":"1.1230000000"`))
	if err := a.Cache([]iaas.Type{read}); err != nil {
		t.Fatal(err)
	}
	want := []iaas.Type{{Name: "g5.xlarge", Arch: "amd64", Cores: 4, Memory: 1 << 40, GPUs: 1, Price: 1_123_000}}
	if c, fresh := a.Prices(); !fresh || !slices.Equal(c.Types, want) {
		t.Errorf("cached prices = %+v, want the stored type", c)
	}
	dir, _ := os.UserCacheDir()
	os.Chtimes(filepath.Join(dir, "zorilla", "prices", a.Region), time.Time{}, time.Now().Add(-25*time.Hour))
	if c, fresh := a.Prices(); fresh || len(c.Types) < 2 || c.Source == "" || strings.HasPrefix(c.Source, ec2.ListSource) {
		t.Errorf("prices after 25 hours = %+v, want the built-in table", c)
	}
	a.Endpoint = "https://elsewhere"
	if c, _ := a.Prices(); len(c.Types) > 0 {
		t.Errorf("Amazon's prices at another endpoint: %+v", c)
	}
}

// TestTable checks that every row of the built-in table is valid, and that the table covers the commercial regions.
func TestTable(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	withGPUs := strings.Fields(`af-south-1 ap-east-1 ap-northeast-1 ap-northeast-2 ap-northeast-3 ap-south-1
		ap-southeast-1 ap-southeast-2 ap-southeast-3 ap-southeast-5 ca-central-1 eu-central-1 eu-central-2
		eu-north-1 eu-south-1 eu-south-2 eu-west-1 eu-west-2 eu-west-3 il-central-1 me-central-1 me-south-1
		sa-east-1 us-east-1 us-east-2 us-west-1 us-west-2`)
	withoutGPUs := strings.Fields("ap-east-2 ap-south-2 ap-southeast-4 ap-southeast-6 ap-southeast-7 ca-west-1 mx-central-1")
	parsed := 0
	for _, region := range slices.Concat(withGPUs, withoutGPUs) {
		c, _ := ec2.Address{Region: region}.Prices()
		parsed += len(c.Types)
		names := make(map[string]bool)
		kinds := make(map[string]bool)
		for _, row := range c.Types {
			gpuFamily := row.Name[0] == 'g' || row.Name[0] == 'p'
			if names[row.Name] || !ec2.InTable(row.Name) || row.Price <= 0 || row.Cores <= 0 || row.Memory <= 0 ||
				(row.Arch != "amd64" && row.Arch != "arm64") || gpuFamily != (row.GPUs > 0) {
				t.Errorf("%s: duplicate or invalid row %+v", region, row)
			}
			names[row.Name] = true
			switch {
			case row.Special:
			case gpuFamily:
				kinds["GPU"] = true
			default:
				kinds[row.Arch] = true
			}
		}
		if !kinds["amd64"] || !kinds["arm64"] || (!kinds["GPU"] && slices.Contains(withGPUs, region)) {
			t.Errorf("%s: the only kinds of ordinary types are %v", region, kinds)
		}
	}

	// Prices skips rows that it cannot parse, so compare the number of rows.
	data, err := os.ReadFile("prices.txt")
	if err != nil {
		t.Fatal(err)
	}
	date, rows, _ := strings.Cut(string(data), "\n")
	if _, err := time.Parse(time.DateOnly, date); err != nil {
		t.Errorf("the first line is not a date: %v", err)
	}
	want := 0
	for row := range strings.Lines(rows) {
		if !strings.HasPrefix(row, "#") {
			want++
		}
	}
	if parsed != want {
		t.Errorf("the known regions have %d valid rows, but the table has %d rows", parsed, want)
	}

	c, _ := ec2.Address{Region: "us-east-1"}.Prices()
	for _, name := range []string{"c7i-flex.large", "m7i-flex.large", "t3.micro", "t3.small", "t4g.micro", "t4g.small"} {
		if !slices.ContainsFunc(c.Types, func(row iaas.Type) bool { return row.Name == name && row.Special }) {
			t.Errorf("the Free plan's type %s is missing or not special", name)
		}
	}
}

func TestOwnAddress(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, r.URL.Path[1:]) }))
	defer server.Close()
	for answer, good := range map[string]bool{"203.0.113.7": true, "0.0.0.0": false, "0.0.0.0/0": false, "<html>": false} {
		if p, err := ec2.OwnAddress(t.Context(), server.URL+"/"+answer); (err == nil) != good || (good && p.String() != answer+"/32") {
			t.Errorf("%s: got %v, %v", answer, p, err)
		}
	}
}
