// Passes the data blocks of SSTables to `packing.rs`. All other blocks, and those that the codec
// declines, get RocksDB's own compression.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "rocksdb/advanced_compression.h"
#include "rocksdb/flush_block_policy.h"
#include "rocksdb/io_status.h"
#include "rocksdb/utilities/object_registry.h"

// `packing.rs` describes these.
extern "C" {
enum class Unpacked : uint8_t { kWhole, kUndecodable, kDamaged };
bool starling_is_narrow(const char* key, size_t key_len, const char* value, size_t value_len);
size_t starling_pack(const char* block, size_t len, char* packed, size_t packed_len_max);
bool starling_is_packable(const char* block, size_t len);
size_t starling_unpacked_len(const char* packed, size_t len);
Unpacked starling_unpack(const char* packed, size_t len, char* block, size_t block_len);
}

namespace {

using namespace rocksdb;

// SSTables store this name and this type, so neither may ever change.
constexpr char kManagerName[] = "StarlingColumns1";
constexpr CompressionType kColumns = kCustomCompression80;

constexpr char kBlockPolicyName[] = "StarlingBlocks";

// The size of a block of narrow rows. Each packed block repeats the headers of its columns.
constexpr uint64_t kNarrowBlockBytes = 8 << 10;

// A file gets a dictionary only if at least one in this many of its sampled bytes could use it.
constexpr size_t kDictionaryDivisor = 8;

class ColumnCompressor : public CompressorWrapper {
 public:
  using CompressorWrapper::CompressorWrapper;

  const char* Name() const override { return kManagerName; }

  std::unique_ptr<Compressor> Clone() const override {
    return std::make_unique<ColumnCompressor>(wrapped_->Clone());
  }

  std::unique_ptr<Compressor> MaybeCloneSpecialized(CacheEntryRole role,
                                                    DictConfigArgs&& config) const override {
    if (role != CacheEntryRole::kDataBlock) {
      return wrapped_->CloneMaybeSpecialized(role, std::move(config));
    }
    if (const auto* samples = std::get_if<DictSamples>(&config)) {
      config = WithoutPackable(*samples);
    }
    auto specialized = wrapped_->CloneMaybeSpecialized(role, std::move(config));
    return std::make_unique<ColumnCompressor>(std::move(specialized));
  }

  Status CompressBlock(Slice block, char* output, size_t* output_len, CompressionType* type,
                       ManagedWorkingArea* area) override {
    const size_t packed_len = starling_pack(block.data(), block.size(), output, *output_len);
    if (packed_len == 0) {
      return wrapped_->CompressBlock(block, output, output_len, type, area);
    }
    *output_len = packed_len;
    *type = kColumns;
    return Status::OK();
  }

  // The wrapped compressor's own decompressor could not read packed blocks.
  std::shared_ptr<Decompressor> GetOptimizedDecompressor() const override { return nullptr; }

 private:
  // Packed blocks do not use the dictionary, so it is made from the other samples.
  static DictConfigArgs WithoutPackable(const DictSamples& samples) {
    DictSamples kept;
    const char* sample = samples.sample_data.data();
    for (const size_t len : samples.sample_lens) {
      if (!starling_is_packable(sample, len)) {
        kept.sample_data.append(sample, len);
        kept.sample_lens.push_back(len);
      }
      sample += len;
    }
    if (kept.sample_data.size() * kDictionaryDivisor <= samples.sample_data.size()) {
      return DictDisabled{};
    }
    return kept;
  }
};

class ColumnDecompressor : public DecompressorWrapper {
 public:
  using DecompressorWrapper::DecompressorWrapper;

  Status MaybeCloneForDict(const Slice& dictionary, std::unique_ptr<Decompressor>* out) override {
    std::unique_ptr<Decompressor> with_dictionary;
    const Status status = wrapped_->MaybeCloneForDict(dictionary, &with_dictionary);
    if (status.ok()) {
      *out = std::make_unique<ColumnDecompressor>(std::move(with_dictionary));
    }
    return status;
  }

  Status ExtractUncompressedSize(Args& args) override {
    if (args.compression_type != kColumns) {
      return wrapped_->ExtractUncompressedSize(args);
    }
    const Slice& packed = args.compressed_data;
    args.uncompressed_size = starling_unpacked_len(packed.data(), packed.size());
    return Status::OK();
  }

  Status DecompressBlock(const Args& args, char* block) override {
    if (args.compression_type != kColumns) {
      return wrapped_->DecompressBlock(args, block);
    }
    const Slice& packed = args.compressed_data;
    const auto result = starling_unpack(packed.data(), packed.size(), block, args.uncompressed_size);
    if (result == Unpacked::kWhole) {
      return Status::OK();
    }
    if (result == Unpacked::kDamaged) {
      return Status::Corruption("store.discard_undecodable gives up a packed block");
    }
    // An I/O error is never taken for damage. After a retryable one, RocksDB repeats a compaction
    // instead of refusing all writes.
    IOStatus failure = IOStatus::IOError("cannot unpack a block");
    failure.SetRetryable(true);
    return failure;
  }
};

class ColumnManager : public CompressionManagerWrapper {
 public:
  ColumnManager() : CompressionManagerWrapper(GetBuiltinV2CompressionManager()) {}

  const char* Name() const override { return kManagerName; }

  const char* CompatibilityName() const override { return kManagerName; }

  bool SupportsCompressionType(CompressionType type) const override {
    return type == kColumns || wrapped_->SupportsCompressionType(type);
  }

  std::unique_ptr<Compressor> GetCompressorForSST(const FilterBuildingContext& context,
                                                  const CompressionOptions& options,
                                                  CompressionType type) override {
    auto builtin = wrapped_->GetCompressorForSST(context, options, type);
    return builtin ? std::make_unique<ColumnCompressor>(std::move(builtin)) : nullptr;
  }

  std::shared_ptr<Decompressor> GetDecompressor() override {
    return std::make_shared<ColumnDecompressor>(wrapped_->GetDecompressorOptimizeFor(kZSTD));
  }

  std::shared_ptr<Decompressor> GetDecompressorOptimizeFor(CompressionType) override {
    return GetDecompressor();
  }

  std::shared_ptr<Decompressor> GetDecompressorForTypes(const CompressionType* begin,
                                                        const CompressionType* end) override {
    const bool has_packed = std::find(begin, end, kColumns) != end;
    return has_packed ? GetDecompressor() : wrapped_->GetDecompressorForTypes(begin, end);
  }
};

// Ends a block at the usual size, unless its first row beyond that size is narrow.
class BlockPolicy : public FlushBlockPolicy {
 public:
  BlockPolicy(const BlockBasedTableOptions& options, const BlockBuilder& block)
      : usual_(FlushBlockBySizePolicyFactory::NewFlushBlockPolicy(
            options.block_size, options.block_size_deviation, block)),
        narrow_(FlushBlockBySizePolicyFactory::NewFlushBlockPolicy(
            kNarrowBlockBytes, options.block_size_deviation, block)) {}

  bool Update(const Slice& key, const Slice& value) override {
    if (!is_narrow_) {
      if (!usual_->Update(key, value)) {
        return false;
      }
      if (!starling_is_narrow(key.data(), key.size(), value.data(), value.size())) {
        return true;
      }
    }
    const bool is_full = narrow_->Update(key, value);
    is_narrow_ = !is_full;
    return is_full;
  }

 private:
  const std::unique_ptr<FlushBlockPolicy> usual_;
  const std::unique_ptr<FlushBlockPolicy> narrow_;
  bool is_narrow_ = false;
};

class BlockPolicyFactory : public FlushBlockPolicyFactory {
 public:
  const char* Name() const override { return kBlockPolicyName; }

  FlushBlockPolicy* NewFlushBlockPolicy(const BlockBasedTableOptions& options,
                                        const BlockBuilder& block) const override {
    return new BlockPolicy(options, block);
  }
};

template <class Interface, class Implementation>
void Register(const char* name) {
  const auto create = [](const std::string&, std::unique_ptr<Interface>* made, std::string*) {
    *made = std::make_unique<Implementation>();
    return made->get();
  };
  ObjectLibrary::Default()->AddFactory<Interface>(name, create);
}

// RocksDB's repair drops each file whose manager it does not know, and reports success. So the
// manager is registered before `main`, where no code path can miss it.
const bool kIsRegistered = [] {
  Register<CompressionManager, ColumnManager>(kManagerName);
  Register<FlushBlockPolicyFactory, BlockPolicyFactory>(kBlockPolicyName);
  return true;
}();

}  // namespace
