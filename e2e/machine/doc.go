// Package machine tests ackproxy under trouble outside the process: outages, sandboxes, and disks that fill, freeze or turn
// read-only. Tests that need root, runsc or minutes have the build tag machine, and make targets run them.
package machine
