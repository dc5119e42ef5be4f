// Package servercmd has the command server, which runs a broker, and the commands that work beside
// one: healthcheck and cluster join-token. Only healthcheck exists outside of 64-bit Linux.
package servercmd
