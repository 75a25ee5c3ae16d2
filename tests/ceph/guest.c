/* The load in the guest of the script `libvirt`. Write N fills block N % BLOCKS of the area behind the
 * root file system with N, after checking what the block held. Each flush is reported. */
#define _GNU_SOURCE
#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

enum { START = 16 << 20, BLOCKS = 256, STRIDE = 128 << 10, WORDS = 512 };

int main(void) {
    static long block[WORDS] __attribute__((aligned(4096)));
    int disk = open("/dev/vda", O_RDWR | O_DIRECT);
    for (long number = 1;; number++) {
        off_t at = START + number % BLOCKS * STRIDE;
        assert(pread(disk, block, sizeof block, at) == sizeof block);
        for (int word = 0; word < WORDS; word++) {
            assert(block[word] == (number > BLOCKS ? number - BLOCKS : 0));
            block[word] = number;
        }
        assert(pwrite(disk, block, sizeof block, at) == sizeof block);
        if (number % 32 == 0) {
            assert(fsync(disk) == 0);
            printf("flushed %ld of %ld.\n", number, lseek(disk, 0, SEEK_END));
        }
    }
}
