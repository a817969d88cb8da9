//! Maps and sets in sorted vectors, for tables of up to some hundred entries.
//!
//! They iterate in the same order as `BTreeMap` and `BTreeSet`, but take less memory: a B-tree allocates
//! eleven slots for its first entry, and many of these tables exist once per connection or topic. An
//! insertion moves all later entries, so use a `BTreeMap` for a table that can have thousands.

/// A map in a sorted vector.
#[derive(Clone, Debug)]
pub struct FlatMap<K, V>(Vec<(K, V)>);

impl<K, V> Default for FlatMap<K, V> {
    fn default() -> Self {
        FlatMap(Vec::new())
    }
}

impl<K: Ord, V> FlatMap<K, V> {
    /// Returns the index of the key, or else the index at which to insert it.
    fn find(&self, key: &K) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(key))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.find(key).is_ok()
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(key).ok().map(|at| &self.0[at].1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.find(key).ok().map(|at| &mut self.0[at].1)
    }

    /// Returns the value of the key, after inserting `new` if the key was missing.
    pub fn get_or_insert(&mut self, key: K, new: V) -> &mut V {
        let at = self.find(&key).unwrap_or_else(|at| {
            self.0.insert(at, (key, new));
            at
        });
        &mut self.0[at].1
    }

    /// Inserts an entry, or replaces its value.
    pub fn insert(&mut self, key: K, value: V) {
        match self.find(&key) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => self.0.insert(at, (key, value)),
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.find(key).ok().map(|at| self.0.remove(at).1)
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| keep(key, value));
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.iter().map(|(key, _)| key)
    }

    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.0.into_iter().map(|(_, value)| value)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }
}

/// A set in a sorted vector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlatSet<T>(Vec<T>);

impl<T> Default for FlatSet<T> {
    fn default() -> Self {
        FlatSet(Vec::new())
    }
}

impl<T: Ord> FlatSet<T> {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, entry: &T) -> bool {
        self.0.binary_search(entry).is_ok()
    }

    /// Returns `false` if the entry was there already.
    pub fn insert(&mut self, entry: T) -> bool {
        let position = self.0.binary_search(&entry);
        if let Err(at) = position {
            self.0.insert(at, entry);
        }
        position.is_err()
    }

    /// Returns `false` if there was no such entry.
    pub fn remove(&mut self, entry: &T) -> bool {
        let position = self.0.binary_search(entry);
        if let Ok(at) = position {
            self.0.remove(at);
        }
        position.is_ok()
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }
}

impl<T: Ord> FromIterator<T> for FlatSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(entries: I) -> Self {
        let mut set = FlatSet::default();
        for entry in entries {
            set.insert(entry);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn flat_collections_behave_like_btrees(steps: Vec<(u8, u8, u16)>) {
            let (mut flat, mut tree) = (FlatMap::default(), BTreeMap::new());
            let (mut flat_set, mut tree_set) = (FlatSet::default(), BTreeSet::new());
            for (kind, key, value) in steps {
                match kind % 5 {
                    0 => {
                        flat.insert(key, value);
                        tree.insert(key, value);
                        prop_assert_eq!(flat_set.insert(key), tree_set.insert(key));
                    }
                    1 => {
                        prop_assert_eq!(flat.remove(&key), tree.remove(&key));
                        prop_assert_eq!(flat_set.remove(&key), tree_set.remove(&key));
                    }
                    2 => prop_assert_eq!(flat.get_or_insert(key, value), tree.entry(key).or_insert(value)),
                    3 => prop_assert_eq!(flat.get_mut(&key), tree.get_mut(&key)),
                    _ => {
                        flat.retain(|_, other| *other > value);
                        tree.retain(|_, other| *other > value);
                    }
                }
                prop_assert_eq!((flat.len(), flat.is_empty()), (tree.len(), tree.is_empty()));
                prop_assert_eq!((flat.get(&key), flat.contains_key(&key)), (tree.get(&key), tree.contains_key(&key)));
                prop_assert_eq!(flat_set.contains(&key), tree_set.contains(&key));
            }
            prop_assert!(flat.iter().eq(tree.iter()) && flat.keys().eq(tree.keys()));
            prop_assert!(flat.values().eq(tree.values()) && flat.values_mut().eq(tree.values_mut()));
            prop_assert_eq!((flat_set.len(), flat_set.is_empty()), (tree_set.len(), tree_set.is_empty()));
            prop_assert!(flat_set.iter().eq(tree_set.iter()));
            prop_assert_eq!(tree_set.into_iter().rev().collect::<FlatSet<u8>>(), flat_set);
        }
    }
}
