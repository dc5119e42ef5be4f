// Package dist tests the packages and images that `make dist image` builds, and the files in
// deploy/. The tests run in folders and network namespaces of their own. They need root on Linux,
// and the build tag dist.
package dist
