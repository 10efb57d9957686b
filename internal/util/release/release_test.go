package release

import "testing"

func TestFeatures(t *testing.T) {
	feature := Parse("0.9.0")
	for version, want := range map[string]struct{ has, lacks bool }{
		"0.8.0":                    {lacks: true},
		"0.8.3":                    {lacks: true},
		"0.9.0":                    {has: true},
		"v0.9.1-rc1":               {has: true},
		"0.10.0":                   {has: true},
		"1.0.0":                    {has: true},
		"0.9.0-rc1":                {},
		"v0.0.0-20260115-3c8a3d5f": {},
		"dev":                      {},
		"":                         {},
	} {
		if r := Parse(version); r.Has(feature) != want.has || r.Lacks(feature) != want.lacks {
			t.Errorf("%q has the feature: %v, and lacks it: %v; want %+v",
				version, r.Has(feature), r.Lacks(feature), want)
		}
	}
}
