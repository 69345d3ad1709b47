//! Tests of the parser for the output of `nvidia-smi`.

use prism_types::Bytes;
use prism_worker::internals::parse_gpu_list;

#[test]
fn errors_and_placeholders_leave_values_unknown() {
    let text = "0, GPU-a, 81920, NVIDIA A100-SXM4-80GB
Unable to determine the device handle for GPU1: 0000:3B:00.0: Unknown Error
2, GPU-c, [N/A], NVIDIA GB10
3, GPU-d, 15360, [Unknown Error]
4, GPU-e";
    let listed = parse_gpu_list(text);
    let found: Vec<_> = listed
        .iter()
        .map(|gpu| (gpu.number, gpu.device.model.as_deref(), gpu.device.memory))
        .collect();
    let expected = [
        (0, Some("NVIDIA A100-SXM4-80GB"), Some(Bytes::mib(81_920))),
        (2, Some("NVIDIA GB10"), None),
        (3, None, Some(Bytes::mib(15_360))),
    ];
    assert_eq!(found, expected);
}
