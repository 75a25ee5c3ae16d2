/* Uses the libraries through Debian's headers, as a C program does: callbacks that call them again,
 * short buffers, structures, signals and fork. The script `boundary` runs it under valgrind. */
#include <assert.h>
#include <cephfs/libcephfs.h>
#include <dirent.h>
#include <errno.h>
#include <rbd/librbd.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#define OK(call) assert((call) >= 0)
/* It is on the heap, where valgrind sees a write beyond it, and a field that was not written. */
#define NEW(type, count) ((type *)malloc((count) * sizeof(type)))

static rados_t cluster;
static rados_ioctx_t io;
static rbd_image_t image;
static sem_t finished;
static long written;

static void open_pool(void) {
    OK(rados_create(&cluster, NULL));
    OK(rados_conf_read_file(cluster, NULL));
    OK(rados_connect(cluster));
    OK(rados_ioctx_create(cluster, "rbd", &io));
}

static void close_all(void) {
    OK(rbd_close(image));
    rados_ioctx_destroy(io);
    rados_shutdown(cluster);
}

/* Releases its completion, reads synchronously, and starts the next write. */
static void write_next(rbd_completion_t done, void *unused) {
    long found;
    sigset_t blocked;
    pthread_sigmask(SIG_BLOCK, NULL, &blocked);
    assert(sigismember(&blocked, SIGTERM) && sigismember(&blocked, SIGUSR1));
    OK(rbd_aio_get_return_value(done));
    rbd_aio_release(done);
    assert(rbd_read(image, 0, sizeof found, (char *)&found) == sizeof found && found == written);
    if (written == 20) {
        sem_post(&finished);
        return;
    }
    written++;
    OK(rbd_aio_create_completion(unused, write_next, &done));
    OK(rbd_aio_write(image, 0, sizeof written, (char *)&written, done));
}

static int read_extent(uint64_t offset, size_t length, int exists, void *result) {
    assert(exists && rbd_read(image, offset, length, result) == sizeof written);
    return -9000;
}

static void callbacks(void) {
    rbd_completion_t done;
    long found;
    OK(rbd_aio_create_completion(NULL, write_next, &done));
    OK(rbd_aio_flush(image, done));
    sem_wait(&finished);
    assert(rbd_diff_iterate2(image, NULL, 0, 1 << 20, 1, 0, read_extent, &found) == -9000);
    assert(found == written);
}

static void vectors(void) {
    rbd_completion_t done;
    uint64_t mismatch;
    struct iovec out[] = {{"ab", 2}, {NULL, 0}, {"cde", 3}};
    struct iovec in[] = {{malloc(4), 4}, {malloc(3), 3}};
    OK(rbd_aio_create_completion(NULL, NULL, &done));
    OK(rbd_aio_writev(image, out, 3, 65534, done));
    rbd_aio_release(done);
    OK(rbd_aio_create_completion(NULL, NULL, &done));
    OK(rbd_aio_readv(image, in, 2, 65533, done));
    OK(rbd_aio_wait_for_complete(done));
    assert(rbd_aio_get_return_value(done) == 7);
    assert(!memcmp(in[0].iov_base, "\0abc", 4) && !memcmp(in[1].iov_base, "de\0", 3));
    assert(rbd_compare_and_write(image, 65536, 3, "cdX", "123", &mismatch, 0) == -EILSEQ);
    assert(mismatch == 65538);
    rbd_aio_release(done);
    free(in[0].iov_base);
    free(in[1].iov_base);
}

static void structures(void) {
    int order = 0, room = 1;
    size_t count = 0;
    rbd_image_info_t *info = NEW(rbd_image_info_t, 1);
    OK(rbd_stat(image, info, sizeof *info));
    assert(info->num_objs == 16 && info->order == 16 && info->parent_pool == -1);
    assert(info->parent_name[RBD_MAX_IMAGE_NAME_SIZE - 1] == 0);
    assert(rbd_get_id(image, (char *)info, 16) == -ERANGE);
    assert(rbd_snap_create(image, "\xff") == -EINVAL);
    assert(rbd_mirror_image_disable(image, false) == -ENOTSUP);

    rbd_snap_info_t *snapshots = NEW(rbd_snap_info_t, 2);
    OK(rbd_snap_create(image, "s"));
    assert(rbd_snap_list(image, snapshots, &room) == -ERANGE && room == 2);
    assert(rbd_snap_list(image, snapshots, &room) == 1 && !snapshots[1].name);
    assert(snapshots[0].size == 1 << 20 && !strcmp(snapshots[0].name, "s"));
    rbd_snap_list_end(snapshots);

    rbd_linked_image_spec_t *children = NEW(rbd_linked_image_spec_t, 2);
    OK(rbd_clone(io, "c", "s", io, "a", RBD_FEATURES_DEFAULT, &order));
    OK(rbd_clone(io, "c", "s", io, "b", RBD_FEATURES_DEFAULT, &order));
    OK(rbd_trash_move(io, "b", 60));
    assert(rbd_list_children3(image, NULL, &count) == -ERANGE && count == 2);
    OK(rbd_list_children3(image, children, &count));
    assert(!children[0].trash && children[1].trash && !strcmp(children[1].image_name, "b"));

    rbd_trash_image_info_t *trashed = NEW(rbd_trash_image_info_t, 1);
    OK(rbd_trash_get(io, children[1].image_id, trashed));
    assert(trashed->deferment_end_time == trashed->deletion_time + 60);
    rbd_trash_get_cleanup(trashed);
    rbd_linked_image_spec_list_cleanup(children, count);
    free(info), free(snapshots), free(children), free(trashed);
}

static void read_object(rados_completion_t done, void *found) {
    rados_aio_release(done);
    assert(rados_read(io, "o", found, 3, 0) == 2 && !memcmp(found, "hi", 2));
    sem_post(&finished);
}

static void objects(void) {
    rados_completion_t done;
    struct rados_pool_stat_t *pool = NEW(struct rados_pool_stat_t, 1);
    char found[3];
    OK(rados_aio_create_completion2(found, read_object, &done));
    OK(rados_aio_write_full(io, "o", done, "hi", 2));
    sem_wait(&finished);
    OK(rados_ioctx_pool_stat(io, pool));
    assert(pool->compressed_bytes_alloc == 0);
    free(pool);
}

static void files(void) {
    struct ceph_mount_info *mount;
    struct ceph_dir_result *directory;
    struct ceph_statx *stat = NEW(struct ceph_statx, 1);
    struct dirent *entry = NEW(struct dirent, 1);
    OK(ceph_create_from_rados(&mount, cluster));
    OK(ceph_mount(mount, "/"));
    int file = ceph_open(mount, "f", O_CREAT | O_RDWR, 0600);
    assert(ceph_write(mount, file, "abc", 3, 0) == 3);
    OK(ceph_close(mount, file));
    OK(ceph_opendir(mount, "/", &directory));
    do {
        assert(ceph_readdirplus_r(mount, directory, entry, stat, CEPH_STATX_ALL_STATS, 0, NULL) == 1);
    } while (strcmp(entry->d_name, "f"));
    assert(stat->stx_size == 3 && stat->stx_ino == entry->d_ino && stat->stx_version != 0);
    OK(ceph_closedir(mount, directory));
    ceph_shutdown(mount);
    free(stat), free(entry);
}

/* The child cannot use the parent's handles. With its own, it takes the image from the parent. */
static void forking(void) {
    int status;
    char found[5];
    if (fork() == 0) {
        assert(rbd_read(image, 0, 5, found) == -ENOTCONN);
        assert(rbd_close(image) == -ENOTCONN);
        rados_ioctx_destroy(io);
        rados_shutdown(cluster);
        open_pool();
        OK(rbd_open(io, "c", &image, NULL));
        OK(rbd_write(image, 0, 5, "child"));
        files();
        close_all();
        /* At an exit, the memory of the parent's threads would count as leaked. */
        execl("/bin/true", "true", NULL);
    }
    assert(wait(&status) > 0 && status == 0);
    assert(rbd_read(image, 0, 5, found) == 5 && !memcmp(found, "child", 5));
}

int main(void) {
    int order = 16;
    sem_init(&finished, 0, 0);
    open_pool();
    OK(rbd_create(io, "c", 1 << 20, &order));
    OK(rbd_open(io, "c", &image, NULL));
    callbacks();
    vectors();
    structures();
    objects();
    files();
    forking();
    close_all();
    return 0;
}
