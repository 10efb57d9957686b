// Package machine tests ackproxy under trouble outside the process: outages, sandboxes, and disks that fill, freeze or turn
// read-only. The tests need root, runsc or minutes, so they have the build tag machine, and make targets run them.
package machine
