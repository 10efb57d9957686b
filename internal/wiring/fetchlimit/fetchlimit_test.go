package fetchlimit

import "testing"

func TestFormatUnstored(t *testing.T) {
	t.Parallel()
	got := FormatUnstored(&Positions{Omitted: 4, Unstored: []TopicPartitions{
		{Topic: "mail", Partitions: []int32{0}},
		{Topic: "orders", Partitions: []int32{1, 2}},
	}})
	if want := "mail:0 orders:1,2 and 4 more"; got != want {
		t.Errorf("FormatUnstored() = %q, want %q", got, want)
	}
}
