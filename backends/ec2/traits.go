package ec2

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// Traits returns the instance types that boot or run slowly, according to the EC2 User Guide.
//
// A bare-metal server tests its hardware first, and may be unreachable for 20 minutes. The baselines are those of "Key
// concepts for burstable performance instances". Zorilla buys no CPU credits, and T3 and later types get none at their
// launch, so they run at the baseline from their first second.
func Traits() []iaas.Trait {
	return []iaas.Trait{
		{Types: "*.metal*", PowerOn: 20 * time.Minute},
		{Types: "t2.xlarge", Baseline: 22.5},
		{Types: "t2.2xlarge", Baseline: 17},
		{Types: "t[2-9]*.nano", Baseline: 5},
		{Types: "t[2-9]*.micro", Baseline: 10},
		{Types: "t[2-9]*.small", Baseline: 20},
		{Types: "t[2-9]*.medium", Baseline: 20},
		{Types: "t[2-9]*.large", Baseline: 30},
		{Types: "t[2-9]*xlarge", Baseline: 40},
	}
}

// Burstable reports whether an instance type needs CPU credits to run at its full speed.
func Burstable(name string) bool { return iaas.TraitOf(Traits(), name).Baseline > 0 }
