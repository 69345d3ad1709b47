//! Merges an index in memory with the same index of cold records.

/// Merges two ascending sequences. Merge IDs or names and look the records up afterwards, so that
/// only the records that the caller takes are decoded.
pub fn merge_sorted<T, A, B>(left: A, right: B) -> SortedMerge<T, A, B>
where
    A: Iterator<Item = T>,
    B: Iterator<Item = T>,
{
    SortedMerge {
        left: PeekedEnds::new(left),
        right: PeekedEnds::new(right),
    }
}

/// The iterator of [`merge_sorted`]. It is double-ended if both inputs are.
#[derive(Debug)]
pub struct SortedMerge<T, A, B> {
    left: PeekedEnds<T, A>,
    right: PeekedEnds<T, B>,
}

#[derive(Debug)]
struct PeekedEnds<T, I> {
    front: Option<T>,
    middle: std::iter::Fuse<I>,
    back: Option<T>,
}

impl<T, I: Iterator<Item = T>> PeekedEnds<T, I> {
    fn new(items: I) -> Self {
        Self {
            front: None,
            middle: items.fuse(),
            back: None,
        }
    }

    fn first(&mut self) -> &mut Option<T> {
        if self.front.is_none() {
            self.front = self.middle.next().or_else(|| self.back.take());
        }
        &mut self.front
    }
}

impl<T, I: DoubleEndedIterator<Item = T>> PeekedEnds<T, I> {
    fn last(&mut self) -> &mut Option<T> {
        if self.back.is_none() {
            self.back = self.middle.next_back().or_else(|| self.front.take());
        }
        &mut self.back
    }
}

impl<T: Ord, A, B> Iterator for SortedMerge<T, A, B>
where
    A: Iterator<Item = T>,
    B: Iterator<Item = T>,
{
    type Item = T;

    fn next(&mut self) -> Option<T> {
        let (left, right) = (self.left.first(), self.right.first());
        match right.is_none() || (left.is_some() && left <= right) {
            true => left.take(),
            false => right.take(),
        }
    }
}

impl<T: Ord, A, B> DoubleEndedIterator for SortedMerge<T, A, B>
where
    A: DoubleEndedIterator<Item = T>,
    B: DoubleEndedIterator<Item = T>,
{
    fn next_back(&mut self) -> Option<T> {
        let (left, right) = (self.left.last(), self.right.last());
        match left > right {
            true => left.take(),
            false => right.take(),
        }
    }
}
