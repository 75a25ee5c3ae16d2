// The program of a verifying pod: `verify DIRECTORY LEDGER`.
//
// It appends numbered blocks to files in DIRECTORY, and adds a line to LEDGER, which is outside the
// storage under test, after each fsync. It reads all acknowledged blocks when it starts, and one at
// random after each write, bypassing the page cache. Any error is appended to LEDGER.errors.
package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

const (
	blockBytes    = 8192
	blocksPerFile = 32
	pause         = 300 * time.Millisecond
)

var directory, ledger string

func appendLine(path string, words ...any) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err == nil {
		defer file.Close()
		_, err = fmt.Fprintln(file, words...)
	}
	if err != nil {
		panic(err)
	}
}

func check(err error) {
	if err != nil {
		appendLine(ledger+".errors", time.Now().Format(time.TimeOnly), err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func content(block int) []byte {
	data := make([]byte, blockBytes)
	must(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, ledger, block))).Read(data))
	return data
}

func open(block, flags int) (file *os.File, offset int64) {
	name := fmt.Sprint(filepath.Base(ledger), ".", block/blocksPerFile)
	file = must(os.OpenFile(filepath.Join(directory, name), flags, 0o644))
	return file, int64(block % blocksPerFile * blockBytes)
}

func write(block int) {
	file, offset := open(block, os.O_WRONLY|os.O_CREATE)
	must(file.WriteAt(content(block), offset))
	check(file.Sync())
	check(file.Close())
	if offset == 0 {
		parent := must(os.Open(directory))
		check(parent.Sync())
		check(parent.Close())
	}
}

func read(block int, aligned []byte) {
	file, offset := open(block, os.O_RDONLY|syscall.O_DIRECT)
	must(file.ReadAt(aligned, offset))
	check(file.Close())
	if !bytes.Equal(aligned, content(block)) {
		check(fmt.Errorf("block %d has the wrong content", block))
	}
}

func acknowledged() (blocks int) {
	text, err := os.ReadFile(ledger)
	if os.IsNotExist(err) {
		return 0
	}
	for line := range bytes.Lines(must(text, err)) {
		var count int
		must(fmt.Sscan(string(line), &count))
		blocks = max(blocks, count)
	}
	return blocks
}

func main() {
	directory, ledger = os.Args[1], os.Args[2]
	aligned := must(syscall.Mmap(-1, 0, blockBytes,
		syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE))
	blocks := acknowledged()
	for block := range blocks {
		read(block, aligned)
	}
	for {
		write(blocks)
		blocks++
		appendLine(ledger, blocks, time.Now().Unix())
		read(rand.IntN(blocks), aligned)
		time.Sleep(pause)
	}
}
