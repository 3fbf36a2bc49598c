from dsdbd.model.columns import Int64s
from dsdbd.model.samples import Samples

def divide_samples(samples: Samples, part_of: Int64s) -> list[tuple[int, Samples]]: ...
