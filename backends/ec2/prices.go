package ec2

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// table holds the prices for accounts that are not allowed to read Amazon's price list. The command
// pricetable generates it from public copies of the list. With an account that can read the list, this
// command generates it from the list:
//
//	go run -tags ec2 ./cmd/zorilla-backend-ec2 prices us-east-1 eu-west-1 ... >new && mv new backends/ec2/prices.txt
//
//go:embed prices.txt
var table string

// pricesTTL is how long Amazon's price list is cached.
const pricesTTL = 24 * time.Hour

// Fees returns the highest fees in the region's part of the world. It ignores free allowances, since other
// users of the account may have used them. Other providers are assumed to charge no more than Amazon.
func (a Address) Fees() iaas.Fees {
	f := iaas.Fees{Disk: 16 * iaas.Cent / (28 * 24), Address: iaas.Cent / 2, Out: 16 * iaas.Cent, Inner: 2 * iaas.Cent}
	for _, prefix := range []string{"us-east-", "us-west-", "eu-", "ca-"} {
		if strings.HasPrefix(a.Region, prefix) {
			f.Out = 9 * iaas.Cent
		}
	}
	return f
}

// Prices implements [iaas.Priced].
func (Backend) Prices(u *url.URL) iaas.Catalogue {
	a, _ := Parse(u)
	c, _ := a.Prices()
	return c
}

// Prices returns the instance types whose price is known locally, and reports whether they come from a
// copy of Amazon's list that is less than a day old. It returns no types for other endpoints, where
// Amazon's prices do not apply.
func (a Address) Prices() (c iaas.Catalogue, fresh bool) {
	c.Fees = a.Fees()
	c.Traits = Traits()
	c.Fleets = a.Endpoint == ""
	if a.Endpoint != "" {
		return c, false
	}

	text := table
	source := "the built-in table of "
	if path, err := a.cache(); err == nil {
		if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()).Abs() < pricesTTL {
			if data, err := os.ReadFile(path); err == nil {
				text = string(data)
				source = ListSource
				fresh = true
			}
		}
	}

	date, rows, _ := strings.Cut(text, "\n")
	c.Source = source + date
	for row := range strings.Lines(rows) {
		var t iaas.Type
		var region, price string
		if _, err := fmt.Sscan(row, &region, &t.Name, &t.Arch, &t.Cores, &t.Memory, &t.GPUs, &price); err == nil && region == a.Region {
			if t.Price, err = iaas.ParseMoney(price); err == nil {
				t.Memory = t.Memory << 20
				t.Special = Special(t.Name)
				c.Types = append(c.Types, t)
			}
		}
	}
	return c, fresh && len(c.Types) > 0
}

// ListSource, followed by a date, names Amazon's list as the source of prices.
const ListSource = "Amazon's list of "

// TableHead returns the header of a price table whose prices were valid on date (YYYY-MM-DD).
func TableHead(date string) string {
	return date + "\n# region, type, processor, cores, MiB, GPUs, US dollars an hour on demand\n"
}

// TableRows returns the lines of a table for the region's types.
func (a Address) TableRows(types []iaas.Type) string {
	var b strings.Builder
	for _, t := range types {
		fmt.Fprintf(&b, "%s %s %s %d %d %d %f\n", a.Region, t.Name, t.Arch, t.Cores, t.Memory>>20, t.GPUs, t.Price.Dollars())
	}
	return b.String()
}

func (a Address) cache() (string, error) {
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "zorilla", "prices", a.Region), err
}

// Cache stores the types of Amazon's price list on disk, where Prices uses them for a day.
func (a Address) Cache(types []iaas.Type) error {
	path, err := a.cache()
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".part-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(TableHead(time.Now().Format(time.DateOnly)) + a.TableRows(types))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err // a truncated price would be too low
	}
	return os.Rename(f.Name(), path)
}

// ReadProduct parses one entry of Amazon's price list. It returns false if the entry has no hourly price
// in US dollars, or a price of 0, as new types often do.
func ReadProduct(text string) (t iaas.Type, ok bool) {
	var p struct {
		Product struct {
			Attributes struct{ InstanceType, VCPU, Memory, GPU, PhysicalProcessor string }
		}
		Terms struct {
			OnDemand map[string]struct {
				PriceDimensions map[string]struct {
					Unit         string
					PricePerUnit struct{ USD string }
				}
			}
		}
	}

	if json.Unmarshal([]byte(text), &p) != nil {
		return t, false
	}

	for _, term := range p.Terms.OnDemand {
		for _, d := range term.PriceDimensions {
			if price, err := iaas.ParseMoney(d.PricePerUnit.USD); err == nil && d.Unit == "Hrs" {
				t.Price = max(t.Price, price)
			}
		}
	}

	a := p.Product.Attributes
	var gib float64
	_, err := fmt.Sscan(strings.ReplaceAll(a.InstanceType+" "+a.VCPU+" "+a.Memory, ",", ""), &t.Name, &t.Cores, &gib)
	fmt.Sscan(a.GPU, &t.GPUs) //nolint:errcheck // most types have no GPU attribute
	t.Arch = "amd64"
	t.Memory = int64(gib * (1 << 30))
	if strings.Contains(a.PhysicalProcessor, "Graviton") {
		t.Arch = "arm64"
	}
	return t, err == nil && t.Price > 0
}

// HighestPrices sorts types by name. Of several entries for one type, it keeps the one with the highest price.
func HighestPrices(list []iaas.Type) []iaas.Type {
	slices.SortFunc(list, func(a, b iaas.Type) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(b.Price, a.Price)) })
	return slices.CompactFunc(list, func(a, b iaas.Type) bool { return a.Name == b.Name })
}

// Arch converts Amazon's name of an architecture to Go's. It returns "" if the pilot does not run on that
// architecture.
func Arch(name string) string { return map[string]string{"x86_64": "amd64", "arm64": "arm64"}[name] }

var usualType = lazyregexp.New(`^([cmr]([5-9]|[1-9][0-9])[agi]?|g4dn|[gp][5-9]e?|p4d)\.(medium|[0-9]*x?large)$`)

// Special reports whether a type is used only when the user names it: one that is old,
// slows down under load, or has hardware that few need.
func Special(name string) bool { return !usualType.MatchString(name) }

var tableType = lazyregexp.New(`^(c7i|[mr][67]i|[cmr][67]g|g4dn|g5|g6e?|p4d|p5)\.(medium|[0-9]*x?large)$|^([cm]7i-flex\.large|t(3|4g)\.(micro|small))$`)

// InTable reports whether a type belongs in the built-in table. The table is limited to a few current
// families, to keep it small. It also has the types that accounts on the Free plan can launch, although
// they are [Special].
func InTable(name string) bool { return tableType.MatchString(name) }
