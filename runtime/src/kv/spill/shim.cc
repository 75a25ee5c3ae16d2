// RocksDB's file system for an index that can spill. It offers each table file to `shim.rs`, and
// passes what that declines to the default file system. It uses only RocksDB's public headers.

#include <rocksdb/env.h>
#include <rocksdb/file_system.h>
#include <rocksdb/utilities/object_registry.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace {

using namespace ROCKSDB_NAMESPACE;

struct Writer;
struct Reader;

// `Calls` of `shim.rs`, in the same order.
struct Calls {
  Writer* (*create)(const char* path, IOStatus*);
  void (*append)(Writer*, const char* data, size_t length, IOStatus*);
  void (*finish)(Writer*, IOStatus*);
  void (*close_writer)(Writer*);
  Reader* (*open)(const char* path);
  uint64_t (*length)(const Reader*);
  size_t (*read)(const Reader*, uint64_t offset, char* into, size_t length, IOStatus*);
  void (*close_reader)(Reader*);
  bool (*remove)(const char* path, IOStatus*);
};

const Calls* calls;

using OwnedReader = std::unique_ptr<Reader, void (*)(Reader*)>;

OwnedReader OpenTable(const std::string& path) {
  return {calls->open(path.c_str()), calls->close_reader};
}

class TableWriter final : public FSWritableFile {
 public:
  explicit TableWriter(Writer* writer) : writer_(writer, calls->close_writer) {}

  using FSWritableFile::Append;
  IOStatus Append(const Slice& data, const IOOptions&, IODebugContext*) override {
    IOStatus status;
    calls->append(writer_.get(), data.data(), data.size(), &status);
    length_ += data.size();
    return status;
  }

  // RocksDB syncs a table once, when it is complete. One that is closed without that is abandoned.
  IOStatus Sync(const IOOptions&, IODebugContext*) override {
    IOStatus status;
    calls->finish(writer_.get(), &status);
    return status;
  }

  IOStatus Flush(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
  IOStatus Close(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
  uint64_t GetFileSize(const IOOptions&, IODebugContext*) override { return length_; }

 private:
  std::unique_ptr<Writer, void (*)(Writer*)> writer_;
  uint64_t length_ = 0;
};

// It has no `Prefetch`, so RocksDB reads ahead into buffers of its own.
class TableReader final : public FSRandomAccessFile {
 public:
  explicit TableReader(OwnedReader reader) : reader_(std::move(reader)) {}

  IOStatus Read(uint64_t offset, size_t length, const IOOptions&, Slice* result, char* scratch,
                IODebugContext*) const override {
    IOStatus status;
    *result = Slice(scratch, calls->read(reader_.get(), offset, scratch, length, &status));
    return status;
  }

  IOStatus GetFileSize(uint64_t* length) override {
    *length = calls->length(reader_.get());
    return IOStatus::OK();
  }

 private:
  OwnedReader reader_;
};

class SpillFileSystem final : public FileSystemWrapper {
 public:
  SpillFileSystem() : FileSystemWrapper(FileSystem::Default()) {}

  const char* Name() const override { return "NacreSpillFileSystem"; }

  IOStatus NewWritableFile(const std::string& path, const FileOptions& options,
                           std::unique_ptr<FSWritableFile>* file, IODebugContext* debug) override {
    IOStatus status;
    if (Writer* writer = calls->create(path.c_str(), &status)) {
      *file = std::make_unique<TableWriter>(writer);
      return status;
    }
    return status.ok() ? target()->NewWritableFile(path, options, file, debug) : status;
  }

  IOStatus NewRandomAccessFile(const std::string& path, const FileOptions& options,
                               std::unique_ptr<FSRandomAccessFile>* file,
                               IODebugContext* debug) override {
    if (OwnedReader reader = OpenTable(path)) {
      *file = std::make_unique<TableReader>(std::move(reader));
      return IOStatus::OK();
    }
    return target()->NewRandomAccessFile(path, options, file, debug);
  }

  IOStatus GetFileSize(const std::string& path, const IOOptions& options, uint64_t* length,
                       IODebugContext* debug) override {
    if (OwnedReader reader = OpenTable(path)) {
      *length = calls->length(reader.get());
      return IOStatus::OK();
    }
    return target()->GetFileSize(path, options, length, debug);
  }

  IOStatus FileExists(const std::string& path, const IOOptions& options,
                      IODebugContext* debug) override {
    return OpenTable(path) ? IOStatus::OK() : target()->FileExists(path, options, debug);
  }

  IOStatus DeleteFile(const std::string& path, const IOOptions& options,
                      IODebugContext* debug) override {
    IOStatus status;
    const bool was_spilled = calls->remove(path.c_str(), &status);
    return was_spilled || !status.ok() ? status : target()->DeleteFile(path, options, debug);
  }

  // Stubs appear as their tables, so RocksDB deletes those that a crash has kept from the manifest.
  IOStatus GetChildren(const std::string& folder, const IOOptions& options,
                       std::vector<std::string>* names, IODebugContext* debug) override {
    constexpr std::string_view kStub = ".stub";
    IOStatus status = target()->GetChildren(folder, options, names, debug);
    for (std::string& name : *names) {
      if (name.ends_with(kStub)) {
        name.replace(name.size() - kStub.size(), kStub.size(), ".sst");
      }
    }
    return status;
  }
};

}  // namespace

// Makes the option `env=NAME` select this file system, with the default threads.
extern "C" void nacre_spill_install(const char* name, const void* rust_calls) noexcept {
  calls = static_cast<const Calls*>(rust_calls);

  // It is never freed, because background threads can use it until the process ends.
  Env* env = NewCompositeEnv(std::make_shared<SpillFileSystem>()).release();
  ObjectLibrary::Default()->AddFactory<Env>(
      name, [env](const std::string&, std::unique_ptr<Env>*, std::string*) { return env; });
}

extern "C" void nacre_spill_fail(void* status, const char* text, size_t length) noexcept {
  *static_cast<IOStatus*>(status) = IOStatus::IOError(Slice(text, length));
}
