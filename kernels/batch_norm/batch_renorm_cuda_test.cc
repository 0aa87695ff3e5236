// Compares CUDA batch renormalisation with the reference, for channel counts near the block size.
#include "kernels/batch_norm/batch_renorm.h"

#include "kernels/testing/device_arrays.h"

namespace skewbench::batch_norm::batch_renorm_cuda_test {

using namespace test_arrays;

TEST(BatchRenormCuda, AgainstReference) {
  NEEDS_DEVICE();
  for (const int64_t c : {1, 255, 256, 257}) {
    auto variance = normals<float>(c, 1), running_variance = normals<float>(c, 2);
    for (float& value : variance) value *= value;
    for (float& value : running_variance) value *= value;
    const auto mean = normals<float>(c, 3), running_mean = normals<float>(c, 4), gamma = normals<float>(c, 5),
               beta = normals<float>(c, 6);
    AlignedVector<float> r(mean.size()), d = r, scale = r, shift = r, dgamma = r;
    const RenormLimits limits{2, 1.5};
    run_ref(Renormalise{c, 1e-3, limits, mean.data(), variance.data(), running_mean.data(), running_variance.data(),
                        gamma.data(), beta.data(), r.data(), d.data(), scale.data(), shift.data()});
    run_ref(RenormaliseBackward{c, r.data(), d.data(), mean.data(), beta.data(), dgamma.data()});

    const DeviceArray<float> in[] = {DeviceArray<float>(mean),         DeviceArray<float>(variance),
                                     DeviceArray<float>(running_mean), DeviceArray<float>(running_variance),
                                     DeviceArray<float>(gamma),        DeviceArray<float>(beta)};
    DeviceArray<float> out[] = {DeviceArray<float>(c), DeviceArray<float>(c), DeviceArray<float>(c),
                                DeviceArray<float>(c), DeviceArray<float>(c)};
    run_version(renormalise_versions()[0], "renormalise",
                Renormalise{c, 1e-3, limits, in[0].data(), in[1].data(), in[2].data(), in[3].data(), in[4].data(),
                            in[5].data(), out[0].data(), out[1].data(), out[2].data(), out[3].data()});
    run_version(renormalise_backward_versions()[0], "renormalise_backward",
                RenormaliseBackward{c, out[0].data(), out[1].data(), in[0].data(), in[5].data(), out[4].data()});
    const AlignedVector<float>* const want[] = {&r, &d, &scale, &shift, &dgamma};
    for (std::size_t k = 0; k < 5; ++k) {
      const auto got = out[k].download();
      for (std::size_t j = 0; j < got.size(); ++j)  // at most five roundings of numbers below 10
        EXPECT_NEAR(got[j], (*want[k])[j], 5 * 0x1p-23 * 10) << "output " << k << ", channel " << j << " of " << c;
      EXPECT_TRUE(out[k].intact());
    }
    for (const auto& input : in) EXPECT_TRUE(input.intact());
  }
}

}  // namespace skewbench::batch_norm::batch_renorm_cuda_test
